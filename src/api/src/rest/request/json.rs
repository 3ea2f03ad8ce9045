//! Parses JSON. Errors name the invalid field.

use std::fmt;

use serde::de::DeserializeOwned;
use serde_json::error::Category;
use zephyrfs_runtime::text;

use crate::rest::api_error::ApiError;

/// Parses the bytes as one JSON value.
///
/// # Errors
/// 400 if the JSON is malformed or a value is invalid. The details contain the path of the value.
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    // The deserializer does not check the encoding of unknown fields.
    let text = text::decode(bytes).map_err(|error| malformed(&error))?;
    let mut json = serde_json::Deserializer::from_str(&text);
    let value = serde_path_to_error::deserialize(&mut json).map_err(|error| {
        let path = error.path().to_string();
        let problem = error.into_inner();
        match problem.classify() {
            Category::Data if path == "." => ApiError::invalid(format!("body: {problem}")),
            Category::Data => ApiError::invalid(format!("{path}: {problem}")),
            Category::Syntax | Category::Eof | Category::Io => malformed(&problem),
        }
    })?;
    json.end().map_err(|error| malformed(&error))?;
    Ok(value)
}

fn malformed(problem: &dyn fmt::Display) -> ApiError {
    ApiError::new(
        axum::http::StatusCode::BAD_REQUEST,
        "malformed JSON",
        format!("body: {problem}"),
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::read;
    use crate::rest::dto::Object;

    #[derive(Debug, PartialEq, Deserialize)]
    struct Outer {
        name: String,
        #[serde(default)]
        inner: Vec<Object<Inner>>,
        map: Option<BTreeMap<String, String>>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Inner {
        size: i64,
    }

    fn problem(text: &[u8]) -> String {
        format!("{:?}", read::<Object<Outer>>(text).expect_err("must be rejected"))
    }

    #[test]
    fn unknown_fields_are_ignored_and_optional_ones_may_be_null() {
        let text =
            br#" {"name": "a", "new": [1, {"x": null}], "inner": [{"size": 1, "y": 2}], "map": null} "#;
        let expected = Outer {
            name: "a".to_owned(),
            inner: vec![Object(Inner { size: 1 })],
            map: None,
        };
        assert_eq!(read::<Object<Outer>>(text).unwrap(), Object(expected));
    }

    #[test]
    fn invalid_values_are_reported_with_their_path() {
        for (text, expected) in [
            (
                r#"{"name": 7}"#,
                "name: invalid type: integer `7`, expected a string",
            ),
            (r#"{}"#, "body: missing field `name`"),
            (r#"{"name": null}"#, "name: invalid type: null"),
            (
                r#"{"name": "a", "inner": [{"size": 1}, {"size": "x"}]}"#,
                "inner[1].size: invalid type: string",
            ),
            (
                r#"{"name": "a", "inner": [{"size": 1}, {}]}"#,
                "inner[1]: missing field `size`",
            ),
            (
                r#"{"name": "a", "inner": [[1]]}"#,
                "inner[0]: invalid type: sequence, expected an object",
            ),
            (
                r#"{"name": "a", "inner": [{"size": 1.5}]}"#,
                "inner[0].size: invalid type: floating point",
            ),
            (
                r#"{"name": "a", "inner": [{"size": 9223372036854775808}]}"#,
                "inner[0].size: invalid value",
            ),
            (r#"{"name": "a", "name": "b"}"#, "duplicate field `name`"),
            (
                r#"{"name": "a", "map": {"k": 1}}"#,
                "map.k: invalid type: integer",
            ),
            (r#"["a"]"#, "body: invalid type: sequence, expected an object"),
            (r#""a""#, "body: invalid type: string"),
            ("null", "body: invalid type: null, expected an object"),
        ] {
            let problem = problem(text.as_bytes());
            assert!(problem.contains(expected), "{text}: {problem}");
            assert!(problem.contains("invalid request"), "{text}: {problem}");
        }
    }

    #[test]
    fn invalid_json_is_malformed() {
        let deep = "[".repeat(100_000);
        for text in [
            &b"{"[..],
            b"{\"name\": \"a\"} x",
            b"{'name': 1}",
            b"{\"name\": \"a\", \"new\": \"\xff\"}",
            b"{\"name\": \"\\ud800\"}",
            format!("{{\"new\": {deep}").as_bytes(),
        ] {
            let problem = problem(text);
            assert!(problem.contains("malformed JSON"), "{problem}");
        }
    }

    #[test]
    fn long_values_are_truncated_in_the_details() {
        let text = format!(r#"{{"name": "a", "inner": "{}"}}"#, "x".repeat(100_000));
        assert!(problem(text.as_bytes()).len() < 2_000);
    }
}
