//! Converts the health of files and of the cluster.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{Answer, FileHealth, ListPage, Problem, StopCheck};

use crate::convert::Convert;

fields!(file: FileHealth => {
    chunks,
    file_id: file.id,
    health: file.condition.as_str(),
    affected_chunks: file.affected,
    shared_domain: file.shared_domain.unwrap_or_default(),
} for wire::FileHealth);

fields!(page: ListPage<FileHealth> => { items, next_page_token } for wire::CheckFilesResponse);

fields!(check: StopCheck => {
    ok: check.reasons.is_empty(),
    message: check.verdict(),
    node_ids: check.nodes,
    complete: check.is_complete,
    reasons, files,
} for wire::CheckStopResponse);

fields!(answer: Answer => { text, grade: answer.grade.as_str() } for wire::HealthAnswer);

fields!(problem: Problem => {
    count, summary,
    kind: problem.kind.as_str(),
    severity: problem.kind.severity().as_str(),
    advice: problem.kind.advice(),
} for wire::Problem);
