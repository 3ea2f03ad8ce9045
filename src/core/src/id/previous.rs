//! Ids of the previous content of chunks.
//!
//! Storage nodes keep chunks by id. If a client registers other content under an id, the copies of the old content stay in
//! a row of their own until the new content is stored. The id of that row is only used inside the coordinator; clients
//! and nodes see the id of the chunk.

use super::ChunkId;

/// Marks the id of previous content. Ids of clients contain no control characters.
const MARK: &str = "\u{1}";

impl ChunkId {
    /// Returns the id of the row with the previous content of this chunk.
    #[must_use]
    pub fn previous(&self) -> Self {
        Self::new([self.as_str(), MARK].concat())
    }

    /// Returns true if this is the id of previous content.
    pub fn is_previous(&self) -> bool {
        self.as_str().ends_with(MARK)
    }

    /// Returns the id that clients and nodes use.
    #[must_use]
    pub fn public(&self) -> Self {
        match self.as_str().strip_suffix(MARK) {
            Some(id) => Self::from(id),
            None => self.clone(),
        }
    }

    /// Returns the id of the other content of the same chunk: the previous content, or the current one.
    #[must_use]
    pub fn counterpart(&self) -> Self {
        if self.is_previous() {
            self.public()
        } else {
            self.previous()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ChunkId;

    #[test]
    fn previous_content_has_an_id_of_its_own() {
        let id = ChunkId::from("report-0");
        let previous = id.previous();
        assert!(previous.is_previous() && !id.is_previous());
        assert_eq!((previous.public(), id.public()), (id.clone(), id.clone()));
        assert_eq!((previous.counterpart(), id.counterpart()), (id, previous));
    }
}
