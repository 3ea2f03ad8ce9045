use super::healthy;
use crate::copies::Condition;
use crate::health::{CanRead, CanStore};

#[test]
fn lost_versions_limit_what_can_be_read() {
    let scene = healthy().counts(|counts| counts.history_chunks = [(Condition::Lost, 3)].into());
    assert_eq!(scene.diagnosis().answers.read.finding, CanRead::OnlyCurrentFiles);
}

#[test]
fn exceeded_shared_budget_limits_where_files_can_be_stored() {
    let scene = healthy().with(|scene| scene.history.is_shared_budget_exceeded = true);
    assert_eq!(scene.diagnosis().answers.store.finding, CanStore::OnlyWithQuota);
}
