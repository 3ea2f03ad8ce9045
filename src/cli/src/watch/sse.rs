//! Parser for server-sent events.

/// Maximum length of an event. The coordinator sends no longer ones.
const MAX_EVENT_BYTES: usize = 1 << 20;

/// Server-sent event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Event {
    /// Index from which a watch can resume after this event.
    pub(super) id: Option<String>,
    /// Type of the event; may be empty.
    pub(super) name: String,
    pub(super) data: Option<String>,
}

/// Incremental parser. Contains the bytes of the incomplete event.
#[derive(Debug, Default)]
pub(super) struct EventParser(Vec<u8>);

impl EventParser {
    /// Adds bytes and returns the events that are complete now.
    ///
    /// # Errors
    /// A description of the invalid event.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<Vec<Event>, String> {
        self.0.extend_from_slice(bytes);
        let mut events = Vec::new();
        while let Some(end) = self.0.windows(2).position(|pair| pair == b"\n\n") {
            let rest = self.0.split_off(end + 2);
            let block = std::mem::replace(&mut self.0, rest);
            let block = String::from_utf8(block).map_err(|_| "event is not valid UTF-8".to_owned())?;
            events.push(parse(&block));
        }
        if self.0.len() > MAX_EVENT_BYTES {
            return Err(format!("event exceeds {MAX_EVENT_BYTES} bytes"));
        }
        Ok(events)
    }
}

fn parse(block: &str) -> Event {
    let mut event = Event::default();
    for line in block.lines() {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "id" => event.id = Some(value.to_owned()),
            "event" => value.clone_into(&mut event.name),
            "data" => match &mut event.data {
                Some(data) => {
                    data.push('\n');
                    data.push_str(value);
                }
                data => *data = Some(value.to_owned()),
            },
            // Ignore comments and unknown fields.
            _ => {}
        }
    }
    event
}

#[cfg(test)]
mod tests {
    use super::{Event, EventParser, MAX_EVENT_BYTES};

    #[test]
    fn events_split_across_reads_are_complete() {
        let text = ": so far\nid: 4\n\nevent: node\nid: 5\ndata: {\"name\":\"ü\"}\n\nevent: error\ndata: a\ndata: b\n\nid: 6";
        let expected = [
            Event {
                id: Some("4".to_owned()),
                ..Event::default()
            },
            Event {
                id: Some("5".to_owned()),
                name: "node".to_owned(),
                data: Some("{\"name\":\"ü\"}".to_owned()),
            },
            Event {
                id: None,
                name: "error".to_owned(),
                data: Some("a\nb".to_owned()),
            },
        ];
        for size in 1..text.len() {
            let mut parser = EventParser::default();
            let found: Vec<Event> = text
                .as_bytes()
                .chunks(size)
                .flat_map(|part| parser.push(part).unwrap())
                .collect();
            assert_eq!(found, expected, "in parts of {size}");
        }
    }

    #[test]
    fn invalid_streams_are_rejected() {
        assert!(
            EventParser::default()
                .push(&vec![b'x'; MAX_EVENT_BYTES + 1])
                .is_err()
        );
        assert!(EventParser::default().push(b"data: \xff\n\n").is_err());
    }
}
