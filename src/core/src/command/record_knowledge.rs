//! Records a node's knowledge of its cluster.

use serde::{Deserialize, Serialize};

use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{Knowledge, NodeRow};
use crate::view::{ReadSet, View};

/// Replaces the report of a node. Unlike a registration, this puts no copy in doubt, and needs no inventory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordKnowledge {
    /// Id of the node.
    pub node: NodeId,
    /// The report, as the proposer has checked it.
    pub knowledge: Knowledge,
    /// Only the backup changes. The node itself may report the rest at the same time.
    #[serde(default, rename = "only_backup@18")]
    pub only_backup: bool,
}

impl RecordKnowledge {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: vec![self.node.clone()],
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View) -> Result<Effects, Rejection> {
        let node = self.node.clone();
        let Some(known) = view.nodes.get(&node) else {
            return Err(Rejection::NodeNotFound { node });
        };
        let mut row = NodeRow::clone(known);
        let knowledge = match &known.knowledge {
            Some(reported) if self.only_backup => Knowledge {
                backup: self.knowledge.backup,
                ..Knowledge::clone(reported)
            },
            _ => self.knowledge.clone(),
        };
        row.set_knowledge(Some(Box::new(knowledge)));
        let mut effects = Effects::answer(Response::NodeStateSet { status: row.status() });
        if row != **known {
            effects.mutations.push(Mutation::PutNode(node, Box::new(row)));
        }
        Ok(effects)
    }
}

#[cfg(test)]
mod tests {
    use super::RecordKnowledge;
    use crate::command::{Command, RegisterNode};
    use crate::row::capability::FOLLOWS;
    use crate::row::{Knowledge, Row};
    use crate::testing::World;
    use crate::units::{ByteSize, Millis};

    fn register(world: &mut World, keys: &[&str]) -> Option<Knowledge> {
        let command = RegisterNode {
            node: "a".into(),
            addresses: vec!["a:1".to_owned()],
            capacity: ByteSize::new(1),
            capabilities: keys
                .iter()
                .map(|key| ((*key).to_owned(), "9 9 9".to_owned()))
                .collect(),
            peers: Vec::new(),
            inactive_after: Millis::new(1),
            resumes: false,
            is_foreign: false,
        };
        world.apply(Command::RegisterNode(command)).unwrap();
        world.model().rows().into_iter().find_map(|row| match row {
            Row::Node(_, node) => node.knowledge.map(|knowledge| *knowledge),
            _ => None,
        })
    }

    #[test]
    fn registration_keeps_the_report_and_cannot_forge_one() {
        let mut world = World::with_nodes([]);
        let forged = [
            FOLLOWS,
            "known-replicas",
            "known-cas",
            "certificate-ca",
            "kept-backup",
        ];
        assert_eq!(register(&mut world, &forged), None);

        let knowledge = Knowledge {
            replicas: vec!["1".to_owned(), "2".to_owned()],
            ..Knowledge::default()
        };
        let command = RecordKnowledge {
            only_backup: false,
            node: "a".into(),
            knowledge: knowledge.clone(),
        };
        world.apply(Command::RecordKnowledge(command)).unwrap();
        assert_eq!(register(&mut world, &forged), Some(knowledge));
        assert_eq!(
            register(&mut world, &forged[1..]),
            None,
            "an older release runs now"
        );
    }
}
