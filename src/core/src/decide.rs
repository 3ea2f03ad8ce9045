//! Entry point of the rules: handles idempotency keys, then calls the command.

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::envelope::Envelope;
#[cfg(test)]
use crate::envelope::Idempotency;
use crate::rejection::Rejection;
use crate::row::RequestRow;
use crate::view::View;

/// Decides a command. Every command in every state has either effects or a rejection; this never panics.
///
/// # Errors
/// A [`Rejection`] if the command has no effect. The engine must not write anything in this case.
pub fn decide(envelope: &Envelope, view: &View, context: &Context) -> Result<Effects, Rejection> {
    let proposal = &envelope.proposal;
    let Some(idempotency) = &proposal.idempotency else {
        return proposal.command.decide(proposal.id, view, context);
    };
    let remembered = view
        .requests
        .get(&idempotency.key)
        .filter(|request| request.expires_at > context.now);
    let is_undone = |request: &&RequestRow| {
        context.requires_proof()
            && request.fingerprint == idempotency.fingerprint
            && proposal.command.was_undone(view)
    };
    if let Some(request) = remembered.filter(|request| !is_undone(request)) {
        return if request.fingerprint == idempotency.fingerprint {
            Ok(Effects::answer(request.response.clone()))
        } else {
            Err(Rejection::IdempotencyKeyReused {
                key: idempotency.key.clone(),
            })
        };
    }
    let mut effects = proposal.command.decide(proposal.id, view, context)?;
    // The command may itself delete this expired key, but each row may have only one mutation.
    effects
        .mutations
        .retain(|mutation| !matches!(mutation, Mutation::DeleteRequest(key) if *key == idempotency.key));
    let expires_at = context.now.plus(idempotency.keep_for);
    let request = RequestRow::new(idempotency.fingerprint, effects.response.clone(), expires_at);
    #[cfg(test)]
    let request = next_version(request, idempotency, context);
    effects
        .mutations
        .push(Mutation::PutRequest(idempotency.key.clone(), request));
    Ok(effects)
}

/// Adds what only the next version can store.
#[cfg(test)]
fn next_version(request: RequestRow, idempotency: &Idempotency, context: &Context) -> RequestRow {
    use crate::encoding::Version;
    use crate::next_version::NEVER;
    use crate::units::Timestamp;

    let can_be_permanent = context.version >= Version::NEXT_IN_TESTS;
    let expires_at = match request.expires_at {
        NEVER if !can_be_permanent => Timestamp::from_millis(u64::MAX - 1),
        expires_at => expires_at,
    };
    RequestRow {
        expires_at,
        note: idempotency.note.clone(),
        ..request
    }
}

#[cfg(test)]
mod tests {
    use crate::command::{Command, ForgetExpired};
    use crate::envelope::Idempotency;
    use crate::rejection::Rejection;
    use crate::row::Fingerprint;
    use crate::testing::{NewFile, World, delete};
    use crate::units::Millis;

    fn key(fingerprint: u8) -> Option<Idempotency> {
        let fingerprint = Fingerprint::from_bytes([fingerprint; 32]);
        Some(Idempotency::new("k".to_owned(), fingerprint, Millis::new(100)))
    }

    fn file() -> NewFile {
        NewFile::new("f", ["a"]).on(["n1"])
    }

    #[test]
    fn repeated_request_has_one_effect_and_the_same_response() {
        let mut world = World::with_nodes(["n1"]);
        let first = world.apply_keyed(file(), key(1));
        world.apply(NewFile::new("f", ["b"]).on(["n1"])).unwrap();
        let newer = world.file("f");
        assert_eq!(world.apply_keyed(file(), key(1)), first);
        assert_eq!(world.file("f"), newer, "the file was registered only once");
    }

    #[test]
    fn repeated_registration_of_a_deleted_file_registers_it_again() {
        let mut world = World::with_nodes(["n1"]);
        let first = world.apply_keyed(file(), key(1));
        world.apply(delete("f")).unwrap();
        assert_eq!(world.apply_keyed(file(), key(1)), first);
        assert!(world.file("f").is_some());
    }

    #[test]
    fn key_cannot_be_reused_for_another_request_until_it_expires() {
        let mut world = World::with_nodes(["n1"]);
        world.apply_keyed(file(), key(1)).unwrap();
        world.advance(Millis::new(99));
        let reused = Rejection::IdempotencyKeyReused { key: "k".to_owned() };
        assert_eq!(world.apply_keyed(delete("f"), key(2)), Err(reused));
        world.advance(Millis::new(1));
        world.apply_keyed(delete("f"), key(2)).unwrap();
        assert_eq!(world.file("f"), None);
    }

    #[test]
    fn rejected_request_can_be_retried_with_the_same_key() {
        let mut world = World::with_nodes(["n1"]);
        world.apply_keyed(delete("f"), key(1)).unwrap_err();
        world.apply(file()).unwrap();
        world.apply_keyed(delete("f"), key(1)).unwrap();
    }

    #[test]
    fn command_that_deletes_its_own_expired_key_still_stores_its_response() {
        let mut world = World::with_nodes(["n1"]);
        world.apply_keyed(file(), key(1)).unwrap();
        world.advance(Millis::new(100));
        let forget = Command::ForgetExpired(ForgetExpired {
            requests: vec!["k".to_owned()],
        });
        let first = world.apply_keyed(forget.clone(), key(2));
        world.advance(Millis::new(50));
        assert_eq!(world.apply_keyed(forget, key(2)), first);
    }

    #[test]
    fn time_does_not_run_backwards_when_the_leaders_clock_does() {
        let mut world = World::with_nodes(["n1"]);
        world.advance(Millis::new(500));
        world.apply(delete("never")).unwrap_err();
        let latest = world.now();
        world.rewind(Millis::new(400));
        world.apply(file()).unwrap();
        assert_eq!(
            world.file("f").unwrap().created_at,
            latest,
            "rejected commands advance the time too"
        );
    }
}
