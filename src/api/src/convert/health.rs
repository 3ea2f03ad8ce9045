//! Converts the health of files and of the cluster.

use zephyrfs_core::health::{Answer, CanRead, CanStore, MayFail, Problem, ReplicaProblem, SurvivingBackup};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{FileHealth, ListPage, StopCheck};

use crate::convert::Convert;

fields!(file: FileHealth => {
    chunks,
    file_id: file.id.public(),
    version: file.id.parts().1,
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

fields!(answer: Answer<CanRead> => {
    grade: answer.grade().as_str(),
    text: answer.to_string(),
} for wire::HealthAnswer);

fields!(answer: Answer<CanStore> => {
    grade: answer.grade().as_str(),
    text: answer.to_string(),
} for wire::HealthAnswer);

fields!(answer: MayFail => {
    grade: answer.grade().as_str(),
    text: answer.to_string(),
} for wire::HealthAnswer);

fields!(answer: SurvivingBackup => {
    grade: answer.grade().as_str(),
    text: answer.to_string(),
} for wire::HealthAnswer);

fields!(problem: Problem => {
    count,
    summary: problem.summary(),
    kind: problem.kind.as_str(),
    severity: problem.kind.severity().as_str(),
    advice: problem.kind.advice(),
} for wire::Problem);

fields!(problem: ReplicaProblem => {
    kind: problem.kind(),
    severity: problem.severity().as_str(),
    count: problem.count(),
    summary: problem.summary(),
    advice: problem.advice(),
} for wire::Problem);
