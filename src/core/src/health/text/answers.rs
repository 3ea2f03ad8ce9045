//! Sentences for the answers of `status`.

use std::fmt;

use super::{counted, first_names};
use crate::health::{Answer, CanRead, CanStore, Caveat, Doubt, Grade, MayFail, Prospect, Space};
use crate::units::ByteSize;

impl<T: fmt::Display> fmt::Display for Answer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let finding = &self.finding;
        match &self.caveat {
            None => write!(f, "{finding}"),
            Some(Caveat::NoWitness(node)) => {
                write!(
                    f,
                    "{finding}, if clients can reach {node}; no other node can test that"
                )
            }
            Some(Caveat::FailsSelfTest { node, address }) => write!(
                f,
                "unknown: {node} cannot read from its own address, {address}; check its --advertise and firewall"
            ),
        }
    }
}

impl fmt::Display for CanRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Yes => f.write_str("yes"),
            Self::OnlyCurrentFiles => f.write_str("yes: all current files, but not all earlier versions"),
            Self::No { chunks } => write!(f, "no: {} cannot be read", counted(*chunks, "chunk")),
            Self::Unknown(doubt) => write!(f, "unknown: {doubt}"),
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OnlyOnFaultyDisks => {
                f.write_str("some chunks are only on faulty disks, which may still serve them")
            }
            Self::NoCurrentCounts => f.write_str("the leader has no current counts"),
            Self::NoConfirmedCopy => f.write_str("some chunks have no confirmed copy, or witnesses conflict"),
            Self::OnlyLocal(nodes) => write!(
                f,
                "clients in other networks may not reach the copies on {}",
                first_names(nodes)
            ),
            Self::CopiesInDoubt(nodes) => write!(f, "the copies on {} are in doubt", first_names(nodes)),
        }
    }
}

impl fmt::Display for MayFail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anything => f.write_str("anything: no file has content"),
            Self::Domains {
                tolerance,
                has_single_copies,
                needed_relays,
                ..
            } => {
                f.write_str(&describe_tolerance(tolerance, *has_single_copies))?;
                needed_relays.iter().try_for_each(|group| match group.as_slice() {
                    [relay] => write!(f, "; the relay {relay} must keep running"),
                    relays => write!(f, "; one of the relays {} must keep running", first_names(relays)),
                })
            }
            Self::Unknown => f.write_str("unknown"),
            Self::Nothing(_) => f.write_str("nothing"),
        }
    }
}

/// Returns a text such as "any 2 nodes, or any 1 rack, but not a whole zone".
fn describe_tolerance(tolerance: &[(&str, u8)], has_single_copies: bool) -> String {
    let tolerated: Vec<String> = tolerance
        .iter()
        .take_while(|(_, count)| *count > 0)
        .map(|(level, count)| format!("any {}", counted((*count).into(), level)))
        .collect();
    if tolerated.is_empty() && has_single_copies {
        return "nothing: some files have only one copy".to_owned();
    }
    if tolerated.is_empty() {
        return "nothing for certain: some copies may be out of reach".to_owned();
    }
    let text = tolerated.join(", or ");
    match tolerance.get(tolerated.len()) {
        Some((level, _)) => format!("{text}, but not a whole {level}"),
        None => text,
    }
}

impl fmt::Display for CanStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match self.grade() {
            Grade::Good | Grade::Limited => "yes",
            Grade::Unknown => "unknown",
            Grade::Bad => "no",
        };
        match self {
            Self::DatabaseReadOnly => write!(f, "{word}: the database takes no writes"),
            Self::ReplicaDiskFull => write!(f, "{word}: the coordinator's disk is nearly full"),
            Self::NoNodes => write!(f, "{word}: no storage node is registered"),
            Self::OnlyWithQuota => {
                f.write_str("only in folders with a quota: the history of the others exceeds their budget")
            }
            Self::Prospects(prospects) => {
                let texts: Vec<String> = prospects.iter().map(Prospect::to_string).collect();
                write!(f, "{word}: {}", texts.join("; "))
            }
        }
    }
}

impl fmt::Display for Prospect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_space(self.space, self.wanted))?;
        if self.needs_lower_durability {
            f.write_str(" and --durability 1")?;
        }
        if self.needs_local_nodes {
            f.write_str(", but perhaps only for clients in the nodes' own networks")?;
        } else if self.needs_untested_nodes {
            f.write_str(", if clients can reach the new nodes")?;
        }
        Ok(())
    }
}

pub(super) fn describe_space(space: Space, wanted: usize) -> String {
    let size = |bytes: ByteSize| bytesize::ByteSize(bytes.get());
    let all_copies = count_copies(wanted);
    match space {
        Space::TooFewInService { nodes, needed } => {
            let nodes = counted(nodes as u64, "node");
            format!("{nodes} in service, but an upload needs {needed}")
        }
        Space::TooFewWithSpace { targets, needed } => {
            let nodes = counted(targets as u64, "node");
            format!("space on {nodes}, but an upload needs {needed}")
        }
        Space::Disputed => "the nodes cannot read from each other".to_owned(),
        Space::SomeCopies { targets } => format!("only {targets} of {all_copies} fit"),
        Space::PoorSpread => format!("{all_copies} fit only in too few failure domains"),
        Space::Low { bytes, copies } => format!("only {} with {}", size(bytes), count_copies(copies)),
        Space::FewNodes { bytes, nodes } => format!("{} with only {nodes} of {all_copies}", size(bytes)),
        Space::Enough(bytes) => format!("{} with {all_copies}", size(bytes)),
    }
}

fn count_copies(count: usize) -> String {
    let noun = if count == 1 { "copy" } else { "copies" };
    format!("{count} {noun}")
}
