//! Random commands about listed versions and locks.

use proptest::option;
use proptest::prelude::{Just, Strategy, any};
use proptest::prop_oneof;
use proptest::sample::select;
use zephyrfs_core::command::{
    ChangeLock, ChangePolicy, Command, ComposeFile, DeleteFile, MarkDeleted, NewVersion, Position, Seen,
    Source, WithdrawVersion,
};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{Authority, LockMode, Stamp, Standing, VersionChange, Versioning};
use zephyrfs_core::stack::{Entry, Stack};
use zephyrfs_core::units::{Millis, Timestamp};

use super::actions::{Action, span};
use super::sample_ids::file;

/// A command that is filled in from the versions of a file.
#[derive(Debug, Clone)]
pub(super) struct VersionAction {
    file: FileId,
    pick: usize,
    authority: Authority,
    kind: Kind,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Withdraw,
    Lock(LockMode, Millis),
    Hold(bool),
    /// Writes the file again, perhaps with a lock.
    Renew(Option<(LockMode, Millis)>),
}

fn mode() -> impl Strategy<Value = LockMode> {
    select(vec![LockMode::Governance, LockMode::Compliance])
}

pub(super) fn action() -> impl Strategy<Value = Action> {
    let kind = prop_oneof![
        4 => Just(Kind::Withdraw),
        2 => (mode(), span()).prop_map(|(mode, span)| Kind::Lock(mode, span)),
        1 => any::<bool>().prop_map(Kind::Hold),
        2 => option::of((mode(), span())).prop_map(Kind::Renew),
    ];
    let authority = select(vec![Authority::Client, Authority::Operator, Authority::Bypass]);
    let on_version = (file(), 0..3_usize, authority, kind).prop_map(|(file, pick, authority, kind)| {
        Action::Version(VersionAction {
            file,
            pick,
            authority,
            kind,
        })
    });
    let mark = (file(), span(), any::<bool>()).prop_map(|(file, keep_for, was_missing)| {
        Action::Command(Command::MarkDeleted(MarkDeleted {
            deletion: DeleteFile { file, keep_for },
            hash: None,
            was_missing,
        }))
    });
    prop_oneof![7 => on_version, 2 => mark, 3 => change_policy()]
}

fn change_policy() -> impl Strategy<Value = Action> {
    use Versioning::{Lockable, Off, On, Suspended};
    let state = select(vec![Lockable, Lockable, Lockable, On, Suspended, Off]);
    let settings = (state, option::of(span()), option::weighted(0.2, span()), mode());
    settings.prop_map(|(state, keep_versions, lock_for, mode)| {
        Action::Command(Command::ChangePolicy(ChangePolicy {
            versions: VersionChange {
                versioning: Some(Some(state)),
                keep_versions: Some(keep_versions),
                lock_for: Some(lock_for),
                lock_mode: Some(Some(mode)),
                max_lock: None,
            },
            ..ChangePolicy::default()
        }))
    })
}

impl VersionAction {
    fn stack(&self, model: &Model) -> Stack {
        let current = model.files().get(&self.file);
        let current = current.map(|row| Entry::new(self.file.clone(), row.clone()));
        let mut stack = Stack::new(current, None, self.pick + 2);
        for (id, row) in model.files() {
            if id.stage() == Stage::Deleted && id.public() == self.file {
                stack.add(id.clone(), row.clone());
            }
        }
        stack
    }

    pub(super) fn command(self, now: Timestamp, model: &Model) -> Command {
        let stack = self.stack(model);
        let entries = stack.entries();
        let chosen = entries.get(self.pick).or(entries.last());
        let missing = || Seen {
            row: self.file.clone(),
            stamp: Stamp::default(),
            standing: Standing::Unlisted,
        };
        let version = chosen.map_or_else(missing, Entry::seen);
        let authority = self.authority;
        let keep_for = Millis::from_seconds(30);
        match self.kind {
            Kind::Withdraw => Command::WithdrawVersion(WithdrawVersion {
                version,
                position: chosen.map_or(Position::Top(None), |entry| Position::of(entry, &entries)),
                hidden: stack.hidden().to_vec(),
                keep_for,
                authority,
            }),
            Kind::Lock(mode, span) => Command::ChangeLock(ChangeLock {
                version,
                retention: Some(Some((mode, now.plus(span)))),
                is_held: None,
                authority,
            }),
            Kind::Hold(is_held) => Command::ChangeLock(ChangeLock {
                version,
                retention: None,
                is_held: Some(is_held),
                authority,
            }),
            Kind::Renew(lock) => Command::ComposeFile(ComposeFile {
                new_version: Some(Box::new(NewVersion {
                    retention: lock.map(|(mode, span)| (mode, now.plus(span))),
                    is_held: false,
                    authority,
                })),
                ..ComposeFile::new(vec![Source::new(self.file.clone())], self.file.clone(), keep_for)
            }),
        }
    }
}
