//! Reads `multipart/form-data`: short fields, and then one file as a stream.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use memchr::memmem;

use crate::failure::{Code, Failure, Result};
use crate::files::ByteStream;

/// Limit of all that precedes the content of the file, and of all that follows it.
pub(in crate::s3) const MAX_FIELD_BYTES: usize = 32 << 10;

/// The limit of RFC 2046.
const MAX_BOUNDARY: usize = 70;

/// The field with the content. As in S3, the fields after it are ignored.
const FILE: &str = "file";

pub(in crate::s3) struct Form {
    /// By their names in lowercase.
    pub(in crate::s3) fields: BTreeMap<String, String>,
    /// As the browser has sent it; may be empty.
    pub(in crate::s3) file_name: String,
    pub(in crate::s3) content: ByteStream,
}

fn malformed(reason: &str) -> Failure {
    Code::MalformedPOSTRequest.with(format!("{reason}; nothing was stored"))
}

/// Returns a parameter of a header such as `form-data; name="file"`. Browsers escape a quote as `%22`, never with a backslash.
fn parameter<'h>(header: &'h str, wanted: &str) -> Option<&'h str> {
    let mut is_quoted = false;
    let mut parameters = header.split(|character| {
        is_quoted ^= character == '"';
        character == ';' && !is_quoted
    });
    parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        name.trim()
            .eq_ignore_ascii_case(wanted)
            .then(|| value.trim().trim_matches('"'))
    })
}

struct Reader {
    body: ByteStream,
    buffer: BytesMut,
    /// The line break and the text that end each part.
    delimiter: Vec<u8>,
    /// Bytes that the fields may still take.
    room: usize,
}

impl Reader {
    /// Returns false at the end of the body.
    async fn fill(&mut self) -> Result<bool> {
        let bytes = self.body.try_next().await?;
        Ok(bytes.map(|bytes| self.buffer.extend_from_slice(&bytes)).is_some())
    }

    /// Returns the text before a mark, and skips the mark.
    async fn text_before(&mut self, mark: &[u8]) -> Result<String> {
        let mut searched = 0;
        loop {
            let permitted = &self.buffer[..self.buffer.len().min(self.room)];
            if let Some(found) = memmem::find(&permitted[searched..], mark) {
                let text = self.buffer.split_to(searched + found);
                self.buffer.advance(mark.len());
                self.room -= text.len() + mark.len();
                return String::from_utf8(text.into())
                    .map_err(|_| malformed("the fields of a form must be UTF-8"));
            }
            if permitted.len() == self.room {
                return Err(malformed(&format!(
                    "the fields before `{FILE}` may have {MAX_FIELD_BYTES} bytes"
                )));
            }
            searched = permitted.len().saturating_sub(mark.len() - 1);
            if !self.fill().await? {
                return Err(malformed(&format!(
                    "the form ends without a field named `{FILE}`"
                )));
            }
        }
    }

    /// Returns further content of the file, and true if that is its end.
    async fn content(&mut self) -> Result<(Bytes, bool)> {
        loop {
            if let Some(end) = memmem::find(&self.buffer, &self.delimiter) {
                let content = self.buffer.split_to(end).freeze();
                self.check_rest().await?;
                return Ok((content, true));
            }
            // The last bytes may be the start of the delimiter.
            let certain = self.buffer.len().saturating_sub(self.delimiter.len() - 1);
            if certain > 0 {
                return Ok((self.buffer.split_to(certain).freeze(), false));
            }
            if !self.fill().await? {
                return Code::IncompleteBody.fail("the form ended within its file; nothing was stored");
            }
        }
    }

    /// Refuses a second file, which would be lost unnoticed.
    async fn check_rest(&mut self) -> Result<()> {
        while self.buffer.len() <= MAX_FIELD_BYTES && self.fill().await? {}
        let rest = self.buffer.to_ascii_lowercase();
        if rest.len() > MAX_FIELD_BYTES || memmem::find(&rest, b"name=\"file\"").is_some() {
            return Err(malformed("a form can have only one file, and it must come last"));
        }
        Ok(())
    }
}

impl Form {
    /// Reads the fields up to the file.
    pub(in crate::s3) async fn read(content_type: &str, body: ByteStream) -> Result<Self> {
        let boundary =
            parameter(content_type, "boundary").filter(|text| (1..=MAX_BOUNDARY).contains(&text.len()));
        let boundary = boundary.ok_or_else(|| malformed("Content-Type needs a boundary of 1 to 70 bytes"))?;
        let delimiter = format!("\r\n--{boundary}").into_bytes();
        let mut reader = Reader {
            body,
            // The first delimiter lacks its line break.
            buffer: BytesMut::from("\r\n"),
            delimiter: delimiter.clone(),
            room: MAX_FIELD_BYTES,
        };
        let _preamble = reader.text_before(&delimiter).await?;
        let mut fields = BTreeMap::<String, String>::new();
        loop {
            let headers = reader.text_before(b"\r\n\r\n").await?;
            let disposition = headers.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.eq_ignore_ascii_case("content-disposition").then_some(value)
            });
            let disposition = disposition.unwrap_or_default();
            let name =
                parameter(disposition, "name").ok_or_else(|| malformed("a field of the form has no name"))?;
            if name.eq_ignore_ascii_case(FILE) {
                return Ok(Self {
                    fields,
                    file_name: parameter(disposition, "filename").unwrap_or_default().to_owned(),
                    content: content_of(reader),
                });
            }
            let value = reader.text_before(&delimiter).await?;
            match fields.entry(name.to_ascii_lowercase()) {
                Entry::Vacant(field) => {
                    field.insert(value);
                }
                // As in S3, the policy and the object get a list.
                Entry::Occupied(field) if field.key().starts_with("x-amz-meta-") => {
                    field.into_mut().extend([",", &value]);
                }
                Entry::Occupied(_) => {
                    return Err(malformed(&format!("the form has the field {name:.100} twice")));
                }
            }
        }
    }
}

fn content_of(reader: Reader) -> ByteStream {
    let pieces = stream::try_unfold(Some(reader), |reader| async move {
        let Some(mut reader) = reader else {
            return Ok(None);
        };
        let (bytes, is_end) = reader.content().await?;
        Ok(Some((bytes, (!is_end).then_some(reader))))
    });
    pieces.boxed()
}
