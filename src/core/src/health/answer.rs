//! The three questions of `status`: can every file be read, can new files be stored, and what may fail?

use std::collections::BTreeMap;

use super::nodes::fails_self_test;
use super::{CanRead, CanStore, MayFail, SurvivingBackup};
use crate::NodeMap;
use crate::id::NodeId;
use crate::units::ByteSize;

/// Quality of an answer, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    /// As good as policies and failure domains allow.
    Good,
    /// It works, but with less safety or little space.
    Limited,
    /// The coordinator cannot tell.
    Unknown,
    /// It does not work.
    Bad,
}

impl Grade {
    /// Returns the name in the APIs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Limited => "limited",
            Self::Unknown => "unknown",
            Self::Bad => "bad",
        }
    }
}

/// The answers, and the figures in them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answers {
    /// Can every file be read?
    pub read: Answer<CanRead>,
    /// Can new files be stored, and how much?
    pub store: Answer<CanStore>,
    /// What may fail without making a file unreadable?
    pub may_fail: MayFail,
    /// Which backup would survive the loss of all replicas?
    pub backup: SurvivingBackup,
    /// Size of the files that fit with the best spread, for each number of copies that new files may want.
    pub room: BTreeMap<u32, ByteSize>,
}

/// An answer that holds only if clients can reach the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer<T> {
    /// The result if they can.
    pub finding: T,
    /// Reason to doubt that they can.
    pub caveat: Option<Caveat>,
}

impl Answer<CanRead> {
    /// Returns the grade, considering the caveat.
    pub fn grade(&self) -> Grade {
        self.limited_by_caveat(self.finding.grade())
    }
}

impl Answer<CanStore> {
    /// Returns the grade, considering the caveat.
    pub fn grade(&self) -> Grade {
        self.limited_by_caveat(self.finding.grade())
    }
}

impl<T> Answer<T> {
    const fn limited_by_caveat(&self, grade: Grade) -> Grade {
        match self.caveat {
            Some(Caveat::FailsSelfTest { .. }) => Grade::Unknown,
            Some(Caveat::NoWitness(_)) | None => grade,
        }
    }
}

/// A doubt that arises if only one node runs, because a node cannot prove that others reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caveat {
    /// No other node can test the address of this one.
    NoWitness(NodeId),
    /// The node cannot read from its own address, which makes the answer unknown.
    FailsSelfTest {
        /// Id of the node.
        node: NodeId,
        /// Its address for clients.
        address: String,
    },
}

impl Caveat {
    /// Returns the caveat on a finding with this grade. A "no" needs none.
    pub(super) fn on(grade: Grade, nodes: &NodeMap) -> Option<Self> {
        let only = nodes.only_witness()?;
        if grade < Grade::Bad && fails_self_test(&only) {
            Some(Self::FailsSelfTest {
                node: only.id.clone(),
                address: only.row.first_address().to_owned(),
            })
        } else if grade < Grade::Unknown {
            Some(Self::NoWitness(only.id.clone()))
        } else {
            None
        }
    }
}
