//! Tags of objects. They are one value of the metadata, as an object in JSON.

use std::collections::{BTreeMap, HashMap};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use zephyrfs_proto::coordinator::FileRecord;

use super::call::Call;
use super::settings::{done, setting};
use super::xml::Xml;
use crate::failure::{Code, Result};

const TAGS: &str = "s3.tags";

pub(super) const TAGGING_HEADER: &str = "x-amz-tagging";

/// The limits of S3. Lengths are in characters.
const MAX_TAGS: usize = 10;
const MAX_KEY: usize = 128;
const MAX_VALUE: usize = 256;

#[derive(Deserialize)]
pub(super) struct Tagging {
    #[serde(rename = "TagSet")]
    set: TagSet,
}

#[derive(Deserialize)]
struct TagSet {
    #[serde(rename = "Tag", default)]
    tags: Vec<Tag>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tag {
    key: String,
    #[serde(default)]
    value: String,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tags(BTreeMap<String, String>);

impl Tags {
    fn new(pairs: impl Iterator<Item = (String, String)>) -> Result<Self> {
        let is_valid = |text: &str, limit| text.chars().count() <= limit && !text.contains(char::is_control);
        let mut tags = BTreeMap::new();
        for (key, value) in pairs {
            let fits = !key.is_empty() && is_valid(&key, MAX_KEY) && is_valid(&value, MAX_VALUE);
            if !fits || tags.len() == MAX_TAGS || tags.insert(key, value).is_some() {
                return Code::InvalidTag.fail(format!(
                    "an object can have {MAX_TAGS} tags with different keys of 1 to {MAX_KEY} characters, and values of up \
                     to {MAX_VALUE}"
                ));
            }
        }
        Ok(Self(tags))
    }

    /// Parses the value of a header, such as `a=1&b=2`.
    pub(super) fn parse(text: &str) -> Result<Self> {
        Self::new(form_urlencoded::parse(text.as_bytes()).into_owned())
    }

    pub(super) fn of_document(document: Tagging) -> Result<Self> {
        Self::new(document.set.tags.into_iter().map(|tag| (tag.key, tag.value)))
    }

    /// Returns the stored tags. Other clients can store any text, which counts as none.
    pub(super) fn of(file: &FileRecord) -> Self {
        let stored = setting(file, TAGS).and_then(|text| serde_json::from_str(text).ok());
        Self(stored.unwrap_or_default())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Reverses [`Self::parse`].
    pub(super) fn to_header(&self) -> String {
        form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&self.0)
            .finish()
    }

    /// Returns the text to store, which is empty without tags.
    fn encode(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        serde_json::json!(self.0).to_string()
    }

    /// Replaces the tags in the metadata of a new file.
    pub(super) fn add_to(&self, metadata: &mut HashMap<String, String>) {
        metadata.remove(TAGS);
        if !self.0.is_empty() {
            metadata.insert(TAGS.to_owned(), self.encode());
        }
    }
}

impl Call {
    /// Returns the tags in the headers.
    pub(super) fn stated_tags(&self) -> Result<Tags> {
        Tags::parse(self.header(TAGGING_HEADER).unwrap_or_default())
    }

    pub(super) async fn get_tags(&self) -> Result<Response> {
        let Tags(tags) = Tags::of(&self.open(&self.bucket, &self.key).await?.record);
        let tag = |(key, value)| Xml::default().text("Key", key).text("Value", value);
        let set = Xml::default().groups("Tag", tags.into_iter().map(tag));
        self.answer("Tagging", Xml::default().group("TagSet", set)).await
    }

    pub(super) async fn put_tags(&self, body: Body) -> Result<Response> {
        let tags = Tags::of_document(self.required_document(body).await?)?;
        self.set_tags(&tags).await?;
        Ok(().into_response())
    }

    pub(super) async fn delete_tags(&self) -> Result<Response> {
        self.set_tags(&Tags::default()).await?;
        Ok(done())
    }

    async fn set_tags(&self, tags: &Tags) -> Result<()> {
        let object = self.open(&self.bucket, &self.key).await?;
        let change = self.change_of(&object.record, TAGS, tags.encode()).await?;
        self.apply(change).await
    }
}
