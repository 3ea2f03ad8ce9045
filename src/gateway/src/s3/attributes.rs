//! `GetObjectAttributes`.

use axum::response::Response;

use super::call::Call;
use super::completion::part_sizes;
use super::listing::MAX_PAGE;
use super::xml::Xml;
use crate::failure::{Code, Result};
use crate::files::{Object, last_modified, set};

const NAMES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];

impl Call {
    pub(super) async fn get_attributes(&self) -> Result<Response> {
        let lists = self.request.headers.get_all("x-amz-object-attributes").iter();
        let wanted: Vec<&str> = lists
            .flat_map(|list| list.to_str().unwrap_or_default().split(','))
            .map(str::trim)
            .collect();
        if wanted.is_empty() || wanted.iter().any(|name| !NAMES.contains(name)) {
            return Code::InvalidArgument.fail(format!(
                "x-amz-object-attributes must list some of {}",
                NAMES.join(", ")
            ));
        }
        let object = self.open_named().await?;
        let digests = &object.digests;
        let mut xml = Xml::default();
        for name in NAMES.into_iter().filter(|name| wanted.contains(name)) {
            xml = match (name, &digests.checksum) {
                ("ETag", _) => xml.text(name, &digests.etag),
                ("Checksum", Some(checksum)) => {
                    // Unlike a header, it lacks the number of parts.
                    let value = checksum.value.split('-').next().unwrap_or_default();
                    let fields = Xml::default()
                        .text(&format!("Checksum{}", checksum.algorithm.name()), value)
                        .text("ChecksumType", checksum.kind());
                    xml.group(name, fields)
                }
                ("ObjectParts", _) => xml.groups(name, self.parts_of(&object)?),
                ("StorageClass", _) => xml.text(name, "STANDARD"),
                ("ObjectSize", _) => xml.text(name, digests.size),
                _ => xml,
            };
        }
        let mut response = self.answer("GetObjectAttributesResponse", xml).await?;
        set(response.headers_mut(), "last-modified", &last_modified(&object))?;
        self.name_version(response.headers_mut(), &object)?;
        Ok(response)
    }

    /// Returns a page of the parts of an object; `None` if it was not uploaded in parts.
    fn parts_of(&self, object: &Object) -> Result<Option<Xml>> {
        let number = |name: &str, default: usize| match self.header(name).map(str::parse) {
            None => Ok(default),
            Some(Ok(number)) => Ok(number),
            Some(Err(_)) => Code::InvalidArgument.fail(format!("{name} must be a whole number")),
        };
        let after = number("x-amz-part-number-marker", 0)?;
        let limit = number("x-amz-max-parts", MAX_PAGE)?.min(MAX_PAGE);
        let Some(sizes) = part_sizes(object)? else {
            return Ok(None);
        };
        let end = after.saturating_add(limit).min(sizes.len());
        let part = |at: usize| {
            let xml = Xml::default().text("PartNumber", at + 1).text("Size", sizes[at]);
            match object.digests.checksum_of_part(at + 1) {
                Some(checksum) => xml.text(&format!("Checksum{}", checksum.algorithm.name()), checksum.value),
                None => xml,
            }
        };
        let page = Xml::default()
            .text("PartsCount", sizes.len())
            .text("PartNumberMarker", after)
            .text("NextPartNumberMarker", end)
            .text("MaxParts", limit)
            .text("IsTruncated", end < sizes.len())
            .groups("Part", (after..end).map(part));
        Ok(Some(page))
    }
}
