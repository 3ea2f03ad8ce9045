//! What data version 18 stores for the nodes that follow each change.

use zephyrfs_core::Command;
use zephyrfs_core::changed_rows::{ChangeMark, ChangedRows, RowKey};
use zephyrfs_core::command::{RecordKnowledge, UpdateCluster};
use zephyrfs_core::id::RequestId;
use zephyrfs_core::row::{ClusterRow, Holder, Knowledge, NamedRow, Predecessor, RecoveryRow, Row};
use zephyrfs_core::units::AppliedIndex;

use crate::examples::{node, time};
use crate::fixture::compare;

fn holders() -> Vec<Holder> {
    vec![Holder {
        node: node("n"),
        since: time(1),
        is_awaited: true,
    }]
}

golden!(row_keys, "row_key", RowKey {
    RowKey::Node(_) => RowKey::Node(node("n")),
    RowKey::File(_) => RowKey::File("f".into()),
    RowKey::Chunk(_) => RowKey::Chunk("c".into()),
    RowKey::Sharer(..) => RowKey::Sharer("f".into(), "c".into()),
    RowKey::Release(_) => RowKey::Release(RequestId::from_bytes([1; 16])),
    RowKey::Task(..) => RowKey::Task(node("n"), "c".into()),
    RowKey::Named(_) => RowKey::Named("i".to_owned()),
    RowKey::Policy(_) => RowKey::Policy("p".to_owned()),
    RowKey::Cluster => RowKey::Cluster,
});

#[test]
fn commands_of_holders() {
    let commands = [
        Command::UpdateCluster(UpdateCluster::ChooseHolders(holders())),
        Command::RecordKnowledge(RecordKnowledge {
            node: node("n"),
            knowledge: Knowledge::default(),
            only_backup: true,
        }),
    ];
    compare(
        include_str!("holders_18.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}

#[test]
fn segment_with_the_mark_of_a_recovery() {
    let through = ChangeMark {
        at: time(2),
        index: AppliedIndex::new(3),
    };
    let cluster = ClusterRow {
        holders: holders(),
        predecessor: Some(Predecessor {
            cluster: 4,
            through,
            replaced_at: time(5),
        }),
        ..ClusterRow::default()
    };
    let mark = RecoveryRow {
        later_nodes: Vec::new(),
        lost_cluster: 6,
        backup_at: time(7),
        through: Some(through),
        complete_state: Some(Box::new(cluster.clone())),
    };
    let segment = ChangedRows {
        through,
        cluster,
        rows: vec![Row::Named("r".to_owned(), NamedRow::Recovery(mark))],
        deleted: vec![RowKey::File("f".into())],
    };
    compare(include_str!("segment_18.hex"), &[("segment".to_owned(), segment)]);
}
