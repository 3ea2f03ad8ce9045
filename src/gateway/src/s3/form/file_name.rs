//! The variable `${filename}`. In every field of a form, it stands for the name of the file that the user has chosen.

use std::borrow::Cow;

use percent_encoding::utf8_percent_encode;

use super::Fields;
use super::parser::MAX_FIELD_BYTES;
use crate::failure::{Code, Result};
use crate::files::COMPONENT;
use crate::s3::tags::TAGGING_HEADER;

const VARIABLE: &str = "${filename}";

/// Returns the name in the syntax of a field, so that a `&` in it stays text.
fn escaped_for<'n>(field: &str, name: &'n str) -> Cow<'n, str> {
    match field {
        "tagging" => quick_xml::escape::escape(name),
        TAGGING_HEADER | "redirect" | "success_action_redirect" => {
            utf8_percent_encode(name, COMPONENT).into()
        }
        _ => name.into(),
    }
}

/// Replaces the variable. The names may add [`MAX_FIELD_BYTES`] in all.
pub(in crate::s3) fn expand(fields: &mut Fields, stated_name: &str) -> Result<()> {
    // Some browsers send the whole path.
    let name = stated_name.rsplit(['/', '\\']).next().unwrap_or_default();
    let mut added = 0;
    for (field, value) in fields {
        let count = value.matches(VARIABLE).count();
        if count == 0 {
            continue;
        }
        let name = escaped_for(field, name);
        added += count * name.len();
        if added > MAX_FIELD_BYTES {
            return Code::MalformedPOSTRequest.fail(format!(
                "the name of the file may add {MAX_FIELD_BYTES} bytes to the fields; nothing was stored"
            ));
        }
        *value = value.replace(VARIABLE, &name);
    }
    Ok(())
}
