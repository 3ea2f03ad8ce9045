//! Users, their credentials, and their changes.

use zephyrfs_core::command::{Command, UserChange, UserStep};
use zephyrfs_core::row::{Fingerprint, NewRow, Ownership, Purpose, TokenDraft, TokenKind, User};

pub(crate) fn user() -> User {
    User {
        name: "n".to_owned(),
        id: 7,
        folder: "f/".to_owned(),
        is_read_only: true,
        is_leaving: false,
    }
}

fn token(purpose: Purpose) -> (String, NewRow) {
    let ownership = Ownership {
        user: user(),
        label: "l".to_owned(),
        purpose,
        is_narrowed: true,
    };
    let draft = TokenDraft {
        name: "n".to_owned(),
        role: "r".to_owned(),
        digest: Fingerprint::from_bytes([9; 32]),
        valid_for: None,
        node: None,
        prefixes: vec!["f/".to_owned()],
        kind: TokenKind::OfUser(Box::new(ownership)),
    };
    ("t".to_owned(), draft.into())
}

#[test]
fn user_changes() {
    let purposes = [Purpose::Device, Purpose::S3Key, Purpose::Link("k".to_owned())];
    let steps = [
        UserStep::Add {
            policy: None,
            sign_in: token(Purpose::Browser),
        },
        UserStep::Grant {
            rows: purposes.map(token).into(),
            by: Some("b".to_owned()),
        },
        UserStep::Close,
        UserStep::Revoke(vec!["t".to_owned()]),
        UserStep::Forget,
    ];
    let commands: [Command; 5] = steps.map(|step| UserChange { user: user(), step }.into_command());
    crate::fixture::compare(
        include_str!("user_change.hex"),
        &commands.map(|command| (command.name().to_owned(), command)),
    );
}
