//! Position from which an interrupted watch resumes.

/// Progress of a watch.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Position {
    /// All events up to this index were shown; `None` before the first index is known.
    pub(super) after: Option<u64>,
    /// Index of the last event, and the number of its events that were shown.
    current: Option<(u64, usize)>,
    /// Number of events of the current index that were received since the watch resumed.
    received: usize,
}

impl Position {
    /// Starts after an index, or at the present if there is none.
    pub(super) fn new(after: Option<u64>) -> Self {
        Self {
            after,
            ..Self::default()
        }
    }

    /// Returns true if events were shown, or a new index was reached, since the `earlier` position.
    pub(super) fn has_advanced_since(&self, earlier: &Self) -> bool {
        (self.after, self.current) != (earlier.after, earlier.current)
    }

    /// Prepares for a new connection, which may repeat events of the current index.
    pub(super) const fn resume(&mut self) {
        self.received = 0;
    }

    /// Records an event, and returns true if it was not shown before. Relies on all replicas sending the events of an
    /// index in the same order.
    pub(super) fn record_event(&mut self, index: u64) -> bool {
        let shown = match self.current {
            Some((current, shown)) if current == index => shown,
            Some(_) | None => 0,
        };
        if self.current.is_none_or(|(current, _)| current != index) {
            self.received = 0;
        }
        self.received += 1;
        let is_new = self.received > shown;
        self.current = Some((index, shown.max(self.received)));
        is_new
    }

    /// Records that all events up to an index were shown.
    pub(super) fn complete_through(&mut self, index: u64) {
        self.after = Some(index);
    }
}

#[cfg(test)]
mod tests {
    use super::Position;

    #[test]
    fn repeated_events_of_an_index_are_not_new() {
        let mut position = Position::new(Some(4));
        assert!(position.record_event(5) && position.record_event(5));
        position.resume();
        let are_new: Vec<bool> = (0..4).map(|_| position.record_event(5)).collect();
        assert_eq!(are_new, [false, false, true, true]);
        assert!(position.record_event(6) && position.record_event(6));
        position.resume();
        position.resume();
        let are_new: Vec<bool> = (0..3).map(|_| position.record_event(6)).collect();
        assert_eq!(are_new, [false, false, true]);
        assert!(position.record_event(7));
    }

    #[test]
    fn only_new_events_and_indexes_advance_the_position() {
        let mut position = Position::new(Some(4));
        let earlier = position.clone();
        position.complete_through(4);
        position.resume();
        assert!(!position.has_advanced_since(&earlier));
        position.record_event(5);
        assert!(position.has_advanced_since(&earlier));
        let earlier = position.clone();
        position.resume();
        position.record_event(5);
        assert!(
            !position.has_advanced_since(&earlier),
            "the event is a repetition"
        );
        position.complete_through(5);
        assert!(position.has_advanced_since(&earlier));
    }
}
