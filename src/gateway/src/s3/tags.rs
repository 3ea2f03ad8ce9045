//! Tags of objects and buckets. They are one value of the metadata, as an object in JSON.

use std::collections::{BTreeMap, HashMap};

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use zephyrfs_proto::coordinator::FileRecord;

use super::call::Call;
use super::settings::{done, setting};
use super::xml::Xml;
use crate::failure::{Code, Failure, Result};

const TAGS: &str = "s3.tags";

pub(super) const TAGGING_HEADER: &str = "x-amz-tagging";

/// The limits of S3. Lengths are in units of UTF-16.
const MAX_OBJECT_TAGS: usize = 10;
const MAX_BUCKET_TAGS: usize = 50;
const MAX_KEY: usize = 128;
const MAX_VALUE: usize = 256;

const RESERVED_PREFIX: &str = "aws:";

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

impl TagSet {
    fn into_pairs(self) -> impl Iterator<Item = (String, String)> {
        self.tags.into_iter().map(|tag| (tag.key, tag.value))
    }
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

fn not_utf8() -> Failure {
    Code::InvalidArgument.with(format!(
        "{TAGGING_HEADER} must be UTF-8, encoded like the query of a URL"
    ))
}

impl Tags {
    fn new(pairs: impl Iterator<Item = (String, String)>, max_tags: usize) -> Result<Self> {
        let is_valid =
            |text: &str, limit| text.encode_utf16().count() <= limit && !text.contains(char::is_control);
        let mut tags = BTreeMap::new();
        for (key, value) in pairs {
            let fits = !key.is_empty() && is_valid(&key, MAX_KEY) && is_valid(&value, MAX_VALUE);
            if key.starts_with(RESERVED_PREFIX) {
                return Code::InvalidTag
                    .fail(format!("the key of a tag must not start with {RESERVED_PREFIX}"));
            }
            if !fits || tags.len() == max_tags || tags.insert(key, value).is_some() {
                return Code::InvalidTag.fail(format!(
                    "send at most {max_tags} tags, with different keys of 1 to {MAX_KEY} characters, and values of up \
                     to {MAX_VALUE}"
                ));
            }
        }
        Ok(Self(tags))
    }

    /// Parses the value of a header, such as `a=1&b=2`.
    pub(super) fn parse(text: &str) -> Result<Self> {
        // The parser would replace such bytes unnoticed.
        if percent_decode_str(text).decode_utf8().is_err() {
            return Err(not_utf8());
        }
        Self::new(
            form_urlencoded::parse(text.as_bytes()).into_owned(),
            MAX_OBJECT_TAGS,
        )
    }

    pub(super) fn of_document(document: Tagging) -> Result<Self> {
        Self::new(document.set.into_pairs(), MAX_OBJECT_TAGS)
    }

    fn for_bucket(set: TagSet) -> Result<Self> {
        Self::new(set.into_pairs(), MAX_BUCKET_TAGS)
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
        let Some(value) = self.request.headers.get(TAGGING_HEADER) else {
            return Ok(Tags::default());
        };
        Tags::parse(str::from_utf8(value.as_bytes()).map_err(|_| not_utf8())?)
    }

    pub(super) async fn get_tags(&self) -> Result<Response> {
        let object = self.open_named().await?;
        let mut response = self.answer_with_tags(Tags::of(&object.record)).await?;
        self.name_version(response.headers_mut(), &object)?;
        Ok(response)
    }

    async fn answer_with_tags(&self, Tags(tags): Tags) -> Result<Response> {
        let tag = |(key, value)| Xml::default().text("Key", key).text("Value", value);
        let set = Xml::default().groups("Tag", tags.into_iter().map(tag));
        self.answer("Tagging", Xml::default().group("TagSet", set)).await
    }

    pub(super) async fn put_tags(&self, body: Body) -> Result<Response> {
        let tags = Tags::of_document(self.required_document(body).await?)?;
        Ok(self.set_tags(&tags).await?.into_response())
    }

    pub(super) async fn delete_tags(&self) -> Result<Response> {
        Ok((self.set_tags(&Tags::default()).await?, done()).into_response())
    }

    /// Returns the headers that name the version.
    async fn set_tags(&self, tags: &Tags) -> Result<HeaderMap> {
        let object = self.open_named().await?;
        if !object.version.is_empty() {
            return Code::NotImplemented.fail("only the tags of the current version can be changed");
        }
        let mut change = self.change_of(&object.record, TAGS, tags.encode()).await?;
        if self.version_id()?.is_some() {
            change.require_content_of(&object.record);
        }
        self.apply(change).await?;
        let mut headers = HeaderMap::new();
        self.name_version(&mut headers, &object)?;
        Ok(headers)
    }

    pub(super) async fn get_bucket_tags(&self) -> Result<Response> {
        let tags = Tags::of(&self.bucket_entry().await?.unwrap_or_default());
        if tags.0.is_empty() {
            return Code::NoSuchTagSet.fail("the bucket has no tags");
        }
        self.answer_with_tags(tags).await
    }

    pub(super) async fn put_bucket_tags(&self, body: Body) -> Result<Response> {
        let Tagging { set } = self.required_document(body).await?;
        self.set_bucket_tags(&Tags::for_bucket(set)?).await?;
        Ok(done())
    }

    pub(super) async fn delete_bucket_tags(&self) -> Result<Response> {
        self.set_bucket_tags(&Tags::default()).await?;
        Ok(done())
    }

    async fn set_bucket_tags(&self, tags: &Tags) -> Result<()> {
        let change = self.change_of_bucket(TAGS, tags.encode()).await?;
        self.apply(change).await
    }
}
