//! Problems that arise when the replicas change, or the cluster is recovered.

use super::{Details, Facts, Problem, ProblemKind};
use crate::copies::NodeLookup as _;

pub(super) fn problems(facts: &Facts<'_>) -> Vec<Problem> {
    let directory = facts.directory;
    let behind = directory.nodes_behind(facts.nodes);
    let with_other_ca: Vec<String> = directory
        .replicas
        .iter()
        .filter(|replica| directory.node_ca_conflict(&replica.announced).is_some())
        .map(|replica| replica.name.clone())
        .collect();
    let mut locked_out = facts.later_nodes.to_vec();
    locked_out.retain(|id| facts.nodes.node(id).is_none());

    let mut problems = vec![
        Problem {
            kind: ProblemKind::NodesBehind,
            count: behind.len() as u64,
            details: Details::Behind(behind),
        },
        Problem {
            kind: ProblemKind::NodeCaDiffers,
            count: with_other_ca.len() as u64,
            details: Details::Replicas(with_other_ca),
        },
        Problem {
            kind: ProblemKind::NodesNotInBackup,
            count: locked_out.len() as u64,
            details: Details::Nodes(locked_out),
        },
    ];
    if directory.recovery_keys_differ() {
        let keys = directory
            .replicas
            .iter()
            .map(|replica| (replica.name.clone(), replica.announced.recovery_key.clone()));
        problems.push(Problem::single(
            ProblemKind::RecoveryKeysDiffer,
            Details::Keys(keys.collect()),
        ));
    }
    if facts.cluster.is_some_and(|cluster| cluster.is_on_hold) {
        problems.extend(newer_backup(facts));
        problems.push(Problem::single(ProblemKind::DeletionsOnHold, Details::None));
    }
    problems
}

fn newer_backup(facts: &Facts<'_>) -> Option<Problem> {
    let holders = || {
        facts
            .nodes
            .nodes()
            .filter(|node| node.row.newer_backup_of().is_some())
    };
    let cluster = holders().next()?.row.newer_backup_of()?;
    let nodes: Vec<_> = holders().map(|node| node.id.clone()).collect();
    Some(Problem {
        kind: ProblemKind::NewerBackup,
        count: nodes.len() as u64,
        details: Details::NewerBackup { nodes, cluster },
    })
}
