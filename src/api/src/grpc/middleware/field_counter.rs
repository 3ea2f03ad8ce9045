//! Counts the fields of gRPC messages while their bytes arrive, without decoding or storing them.
//!
//! Depends only on the gRPC framing and the protobuf encoding. Invalid protobuf is not rejected here, because the
//! decoder reports better errors.

use crate::memory::max_entries;

/// Length of the prefix of a message: one byte for the compression flag, four for the length.
const PREFIX_LENGTH: u8 = 5;

/// The message has more fields than its length allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TooManyFields {
    /// Number of the first field over the limit.
    pub(super) field: u64,
    /// Maximum number of fields.
    pub(super) allowed: u64,
}

/// Counts the fields of consecutive messages.
#[derive(Debug)]
pub(super) struct FieldCounter {
    expected: Expected,
    /// Length of the message in bytes, including its prefix.
    length: u64,
    /// Bytes of the message that have not arrived yet.
    remaining: u64,
    /// Number of further fields that the message may have.
    fields_left: u64,
    /// Maximum number of fields of the message.
    allowed: u64,
    /// Numbers of the fields that contain messages whose fields count too.
    nested: Vec<u64>,
    /// Number of the last such field.
    nested_field: u64,
    /// Bytes of its message that have not arrived yet.
    nested_remaining: u64,
}

/// The part of a message to which the next byte belongs.
#[derive(Debug, Clone, Copy)]
enum Expected {
    Prefix {
        read: u8,
        length: u64,
    },
    Key(Varint),
    Value(Varint),
    Length(Varint),
    /// Length of a message whose fields count too.
    NestedLength(Varint),
    Skipped(u64),
    /// The message is not valid protobuf.
    Invalid,
}

impl Default for FieldCounter {
    fn default() -> Self {
        Self {
            expected: Expected::START,
            length: 0,
            remaining: 0,
            fields_left: 0,
            allowed: 0,
            nested: Vec::new(),
            nested_field: 0,
            nested_remaining: 0,
        }
    }
}

impl FieldCounter {
    /// Creates a counter that also counts the fields of the messages in the fields `nested`.
    pub(super) fn with_nested(nested: Vec<u64>) -> Self {
        Self {
            nested,
            ..Self::default()
        }
    }

    /// Processes the next bytes. Calls `ended` with the length of each message that ends in them.
    ///
    /// # Errors
    /// [`TooManyFields`].
    pub(super) fn push(&mut self, mut bytes: &[u8], mut ended: impl FnMut(u64)) -> Result<(), TooManyFields> {
        while let Some((&byte, rest)) = bytes.split_first() {
            match self.expected {
                Expected::Invalid => return Ok(()),
                Expected::Prefix { read, length } => {
                    // The first byte is the compression flag. Compressed messages are rejected by the decoder.
                    let length = if read == 0 {
                        0
                    } else {
                        length << 8 | u64::from(byte)
                    };
                    self.prefix(read + 1, length, &mut ended);
                    bytes = rest;
                }
                Expected::Skipped(count) => {
                    let here = count.min(bytes.len() as u64).min(self.remaining);
                    bytes = bytes.get(here as usize..).unwrap_or_default();
                    self.expected = Expected::skipped(count - here);
                    self.advance(here, &mut ended);
                }
                Expected::Key(varint) => {
                    self.expected = match varint.push(byte) {
                        VarintStep::More(varint) => Expected::Key(varint),
                        VarintStep::Done(key) => self.field(key)?,
                        VarintStep::TooLong => Expected::Invalid,
                    };
                    self.advance(1, &mut ended);
                    bytes = rest;
                }
                Expected::Value(varint) => {
                    self.expected = match varint.push(byte) {
                        VarintStep::More(varint) => Expected::Value(varint),
                        VarintStep::Done(_) => Expected::FIELD,
                        VarintStep::TooLong => Expected::Invalid,
                    };
                    self.advance(1, &mut ended);
                    bytes = rest;
                }
                Expected::Length(varint) => {
                    self.expected = match varint.push(byte) {
                        VarintStep::More(varint) => Expected::Length(varint),
                        VarintStep::Done(length) => Expected::skipped(length),
                        VarintStep::TooLong => Expected::Invalid,
                    };
                    self.advance(1, &mut ended);
                    bytes = rest;
                }
                Expected::NestedLength(varint) => {
                    let mut length = 0;
                    self.expected = match varint.push(byte) {
                        VarintStep::More(varint) => Expected::NestedLength(varint),
                        VarintStep::Done(done) => {
                            length = done;
                            Expected::FIELD
                        }
                        VarintStep::TooLong => Expected::Invalid,
                    };
                    self.advance(1, &mut ended);
                    self.nested_remaining = length;
                    bytes = rest;
                }
            }
        }
        Ok(())
    }

    /// Returns true if a message has started and not ended. Always true after invalid protobuf, whose end is unknown.
    pub(super) const fn is_in_message(&self) -> bool {
        !matches!(self.expected, Expected::Prefix { read: 0, .. })
    }

    fn prefix(&mut self, read: u8, length: u64, ended: &mut impl FnMut(u64)) {
        if read < PREFIX_LENGTH {
            self.expected = Expected::Prefix { read, length };
            return;
        }
        self.remaining = length;
        self.nested_remaining = 0;
        self.allowed = max_entries(length);
        self.fields_left = self.allowed;
        self.length = length + u64::from(PREFIX_LENGTH);
        self.expected = Expected::FIELD;
        self.advance(0, ended);
    }

    /// Counts a field and returns what follows its key.
    fn field(&mut self, key: u64) -> Result<Expected, TooManyFields> {
        let is_nested = self.nested_remaining > 0;
        let field = if is_nested { self.nested_field } else { key >> 3 };
        let Some(fields_left) = self.fields_left.checked_sub(1) else {
            return Err(TooManyFields {
                field,
                allowed: self.allowed,
            });
        };
        self.fields_left = fields_left;
        Ok(match key & 7 {
            2 if !is_nested && self.nested.contains(&field) => {
                self.nested_field = field;
                Expected::NestedLength(Varint::default())
            }
            0 => Expected::Value(Varint::default()),
            1 => Expected::Skipped(8),
            2 => Expected::Length(Varint::default()),
            // Start and end of a group, with fields between them.
            3 | 4 => Expected::FIELD,
            5 => Expected::Skipped(4),
            _ => Expected::Invalid,
        })
    }

    /// Advances by this number of bytes. After the last byte of a message, another one can start.
    fn advance(&mut self, bytes: u64, ended: &mut impl FnMut(u64)) {
        self.remaining = self.remaining.saturating_sub(bytes);
        self.nested_remaining = self.nested_remaining.saturating_sub(bytes);
        if self.remaining == 0 {
            self.expected = Expected::START;
            ended(self.length);
        }
    }
}

impl Expected {
    const START: Self = Self::Prefix { read: 0, length: 0 };
    const FIELD: Self = Self::Key(Varint { value: 0, shift: 0 });

    const fn skipped(bytes: u64) -> Self {
        match bytes {
            0 => Self::FIELD,
            bytes => Self::Skipped(bytes),
        }
    }
}

/// A varint of which some bytes have been read.
#[derive(Debug, Clone, Copy, Default)]
struct Varint {
    value: u64,
    shift: u32,
}

enum VarintStep {
    More(Varint),
    Done(u64),
    TooLong,
}

impl Varint {
    const fn push(self, byte: u8) -> VarintStep {
        let Self { value, shift } = self;
        let value = value | (byte as u64 & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return VarintStep::Done(value);
        }
        // Ten bytes hold 64 bits.
        if shift >= 63 {
            return VarintStep::TooLong;
        }
        VarintStep::More(Self {
            value,
            shift: shift + 7,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{FieldCounter, TooManyFields};
    use crate::memory::{BYTES_PER_ENTRY, MIN_ENTRY_LIMIT};

    fn framed(message: &[u8]) -> Vec<u8> {
        let length = u32::try_from(message.len()).unwrap();
        [&[0][..], &length.to_be_bytes(), message].concat()
    }

    /// Fields of all types, repeated.
    fn fields(times: u64) -> Vec<u8> {
        let all = [
            &b"\x08\x96\x01"[..],
            b"\x11\x08\x08\x08\x08\x08\x08\x08\x08",
            b"\x1a\x03\x08\x08\x08",
            b"\x1a\x00",
            b"\x25\x08\x08\x08\x08",
            b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            b"\xfa\xff\xff\xff\x0f\x00",
            b"\x2b\x30\x01\x2c",
        ]
        .concat();
        all.repeat(times.try_into().unwrap())
    }

    const FIELDS_IN_ALL: u64 = 10;

    /// Returns the number of fields of the last message.
    fn count_of(chunks: &[&[u8]]) -> Result<u64, TooManyFields> {
        let mut count = FieldCounter::default();
        for chunk in chunks {
            count.push(chunk, |_| {})?;
        }
        Ok(count.allowed - count.fields_left)
    }

    #[test]
    fn all_field_types_are_counted_at_any_split() {
        let bytes = framed(&fields(2));
        assert_eq!(count_of(&[&bytes]), Ok(2 * FIELDS_IN_ALL));
        for at in 0..bytes.len() {
            let (head, tail) = bytes.split_at(at);
            assert_eq!(count_of(&[head, tail]), Ok(2 * FIELDS_IN_ALL), "split at {at}");
        }
        let single: Vec<&[u8]> = bytes.chunks(1).collect();
        assert_eq!(count_of(&single), Ok(2 * FIELDS_IN_ALL));
    }

    #[test]
    fn count_restarts_with_each_message() {
        let bytes = [framed(b""), framed(&fields(5)), framed(b""), framed(&fields(1))];
        assert_eq!(count_of(&[&bytes.concat()]), Ok(FIELDS_IN_ALL));
    }

    #[test]
    fn message_ends_are_reported_at_any_split() {
        let messages = [framed(b""), framed(&fields(5)), framed(&fields(1)), framed(b"")];
        let expected: Vec<_> = messages.iter().map(|message| message.len() as u64).collect();
        let bytes = messages.concat();
        for at in 0..bytes.len() {
            let (head, tail) = bytes.split_at(at);
            let (mut count, mut ended) = (FieldCounter::default(), Vec::new());
            count.push(head, |length| ended.push(length)).unwrap();
            let whole = messages.iter().scan(0, |end, message| {
                *end += message.len();
                Some(*end)
            });
            assert_eq!(
                ended.len(),
                whole.filter(|end| *end <= at).count(),
                "split at {at}"
            );
            count.push(tail, |length| ended.push(length)).unwrap();
            assert_eq!(ended, expected, "split at {at}");
        }
    }

    #[test]
    fn message_is_in_progress_from_first_to_last_byte() {
        let bytes = [framed(b""), framed(&fields(2))].concat();
        let ends = [0, framed(b"").len(), bytes.len()];
        for at in 0..=bytes.len() {
            let mut count = FieldCounter::default();
            count.push(&bytes[..at], |_| {}).unwrap();
            assert_eq!(count.is_in_message(), !ends.contains(&at), "after {at} bytes");
        }
        let mut invalid = FieldCounter::default();
        invalid.push(&framed(b"\x0fx"), |_| {}).unwrap();
        assert!(invalid.is_in_message(), "the end of invalid protobuf is unknown");
    }

    #[test]
    fn field_over_the_limit_is_reported_by_number() {
        let empty_text = b"\x2a\x00";
        let most = usize::try_from(MIN_ENTRY_LIMIT).unwrap();
        assert!(count_of(&[&framed(&empty_text.repeat(most))]).is_ok());
        let rejected = count_of(&[&framed(&empty_text.repeat(most + 1))]);
        let expected = TooManyFields {
            field: 5,
            allowed: MIN_ENTRY_LIMIT,
        };
        assert_eq!(rejected, Err(expected));
    }

    #[test]
    fn fields_of_nested_messages_count_at_any_split() {
        // Three messages in field 3, one of them empty. Their own field 3 is not a message.
        let inner = b"\x1a\x02\x08\x08\x08\x01";
        let message = [
            &b"\x08\x01\x1a\x06"[..],
            inner,
            b"\x1a\x00\x1a\x06",
            inner,
            b"\x08\x01",
        ]
        .concat();
        let bytes = framed(&message);
        for at in 0..bytes.len() {
            let mut count = FieldCounter::with_nested(vec![3]);
            count.push(&bytes[..at], |_| {}).unwrap();
            count.push(&bytes[at..], |_| {}).unwrap();
            assert_eq!(count.allowed - count.fields_left, 9, "split at {at}");
            assert!(!count.is_in_message(), "split at {at}");
        }
    }

    #[test]
    fn nested_field_over_the_limit_is_reported_by_the_outer_number() {
        let inner = b"\x2a\x00".repeat(usize::try_from(MIN_ENTRY_LIMIT).unwrap());
        // 2 * 65,536 bytes as a varint.
        let message = [&b"\x1a\x80\x80\x08"[..], &inner].concat();
        let rejected = FieldCounter::with_nested(vec![3]).push(&framed(&message), |_| {});
        let expected = TooManyFields {
            field: 3,
            allowed: MIN_ENTRY_LIMIT,
        };
        assert_eq!(rejected, Err(expected));
    }

    #[test]
    fn longer_messages_may_have_more_fields() {
        let field = [&b"\x2a\x1e"[..], &[8; 30]].concat();
        assert_eq!(field.len() as u64, BYTES_PER_ENTRY);
        let count = 2 * MIN_ENTRY_LIMIT;
        let bytes = framed(&field.repeat(count.try_into().unwrap()));
        assert_eq!(count_of(&[&bytes]), Ok(count));
    }

    #[test]
    fn invalid_protobuf_is_not_rejected() {
        for message in [
            &b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"[..],
            b"\x0f",
            b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01x",
            b"\x0a\x7f",
        ] {
            assert!(count_of(&[&framed(message), &framed(&fields(1))]).is_ok());
        }
    }
}
