//! Digests of requests, which detect an idempotency key that is reused for a different request.
//!
//! A fingerprint covers only the client's input, not the choices of the coordinator: a retry may be planned differently
//! and must still match. Every value has a fixed length or is preceded by its length, so different requests cannot
//! produce the same input.

use blake3::Hasher;
use zephyrfs_core::row::Fingerprint;

/// Builds the digest of a request value by value.
pub(crate) struct Fingerprinter(Hasher);

impl Fingerprinter {
    /// Starts the fingerprint of an operation. Different operations never share a fingerprint.
    pub(crate) fn of(operation: &str) -> Self {
        Self(Hasher::new()).text(operation)
    }

    /// Adds a string.
    pub(crate) fn text(mut self, text: &str) -> Self {
        self.0.update(&(text.len() as u64).to_le_bytes());
        self.0.update(text.as_bytes());
        self
    }

    /// Adds a number.
    pub(crate) fn number(mut self, number: u64) -> Self {
        self.0.update(&number.to_le_bytes());
        self
    }

    /// Adds the length of a list and its items.
    pub(crate) fn list<T>(self, items: &[T], each: impl Fn(Self, &T) -> Self) -> Self {
        items.iter().fold(self.number(items.len() as u64), each)
    }

    /// Returns the digest.
    pub(crate) fn finish(self) -> Fingerprint {
        Fingerprint::from_bytes(*self.0.finalize().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::Fingerprinter;

    #[test]
    fn adjacent_values_are_not_merged() {
        let of = |a: &str, b: &str| Fingerprinter::of("op").text(a).text(b).finish();
        assert_eq!(of("ab", "c"), of("ab", "c"));
        assert_ne!(of("ab", "c"), of("a", "bc"));
        let listed = |items: &[&str], rest: &[&str]| {
            Fingerprinter::of("op")
                .list(items, |fingerprinter, item| fingerprinter.text(item))
                .list(rest, |fingerprinter, item| fingerprinter.text(item))
                .finish()
        };
        assert_ne!(listed(&["a", "b"], &[]), listed(&["a"], &["b"]));
    }

    #[test]
    fn operations_have_different_fingerprints() {
        assert_ne!(
            Fingerprinter::of("delete_file").text("a").finish(),
            Fingerprinter::of("drain_node").text("a").finish()
        );
    }
}
