use std::collections::BTreeMap;

use bytes::Bytes;
use data_encoding::BASE64;
use futures::executor::block_on;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::failure::Code;
use crate::files::ByteStream;
use crate::s3::form::file_name::expand;
use crate::s3::form::parser::{Form, MAX_FIELD_BYTES};
use crate::s3::form::policy::Policy;
use crate::s3::form::{headers_from, within};
use crate::testing::{for_all, outcome};

type Fields = BTreeMap<String, String>;

const END: &[u8] = b"\r\n--edge--\r\n";

fn encode(fields: &Fields, content: &[u8]) -> Vec<u8> {
    let mut head = String::new();
    for (name, value) in fields {
        head += &format!("--edge\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    }
    head += "--edge\r\ncontent-disposition: form-data; filename=\"a; name=b\"; name=file\r\n\r\n";
    [head.as_bytes(), content, END].concat()
}

fn in_pieces(body: &[u8], size: usize) -> ByteStream {
    let pieces: Vec<_> = body.chunks(size).map(Bytes::copy_from_slice).collect();
    stream::iter(pieces).map(Ok).boxed()
}

fn read(body: ByteStream) -> Result<(Fields, Vec<u8>), Code> {
    outcome(block_on(async {
        let form = Form::read("multipart/form-data; boundary=\"edge\"", body).await?;
        let pieces: Vec<_> = form.content.try_collect().await?;
        Ok((form.fields, pieces.concat()))
    }))
}

/// Fields, content with many near misses of the delimiter, and the size of the pieces in which they arrive.
fn forms() -> impl Strategy<Value = (Fields, Vec<u8>, usize)> {
    let fields = btree_map("x[a-z-]{0,8}", "[ü\r\n\"a-c-]{0,12}", 0..5);
    let piece = prop::sample::select(vec!["\r\n--edg", "\r", "\n", "-", "\0", "\r\n-edge"]);
    let content = vec(piece, 0..20).prop_map(|pieces| pieces.concat().into_bytes());
    (fields, content, 1..60_usize)
}

#[test]
fn form_is_read_as_it_was_sent_however_it_is_split() {
    for_all(forms(), |(fields, content, size)| {
        let body = encode(&fields, &content);
        assert_eq!(read(in_pieces(&body, size)), Ok((fields, content)));
    });
}

#[test]
fn form_that_ends_early_yields_no_file() {
    for_all(
        (forms(), any::<prop::sample::Index>()),
        |((fields, content, size), cut)| {
            let body = encode(&fields, &content);
            let length = cut.index(body.len() - "--\r\n".len());
            assert!(read(in_pieces(&body[..length], size)).is_err());
        },
    );
}

#[test]
fn damaged_form_yields_only_bytes_that_were_sent() {
    let damage = vec((any::<prop::sample::Index>(), any::<u8>()), 1..4);
    for_all((forms(), damage), |((fields, content, size), damage)| {
        let mut body = encode(&fields, &content);
        for (position, byte) in damage {
            *position.get_mut(&mut body) = byte;
        }
        if let Ok((_, content)) = read(in_pieces(&body, size)) {
            assert!(memchr::memmem::find(&body, &[&content[..], b"\r\n--edge"].concat()).is_some());
        }
    });
}

#[test]
fn endless_fields_and_further_files_are_refused() {
    let endless = || stream::repeat(Ok(Bytes::from(vec![b'a'; 1_000])));
    let malformed = Err(Code::MalformedPOSTRequest);
    assert_eq!(read(endless().boxed()), malformed);
    let form = encode(&Fields::new(), b"x");
    assert_eq!(read(in_pieces(&form, 7).chain(endless()).boxed()), malformed);
    let large = [("a".to_owned(), "a".repeat(MAX_FIELD_BYTES))].into();
    assert_eq!(read(in_pieces(&encode(&large, b""), 1 << 20)), malformed);
    let second = b"\r\n--edge\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\ny";
    assert_eq!(read(in_pieces(&encode(&Fields::new(), second), 7)), malformed);
}

#[test]
fn size_must_be_within_its_range() {
    for_all((0..20_u64, 0..20_u64, 0..20_u8), |(smallest, largest, size)| {
        let content = within(in_pieces(&vec![0; size.into()], 3), smallest..=largest);
        let passes = block_on(content.try_collect::<Vec<_>>()).is_ok();
        assert_eq!(passes, (smallest..=largest).contains(&size.into()));
    });
}

fn policy(conditions: &[Value]) -> Result<Policy, Code> {
    let document = json!({"expiration": "1970-01-01T00:01:40.000Z", "conditions": conditions});
    outcome(Policy::parse(&BASE64.encode(document.to_string().as_bytes())))
}

#[test]
fn each_field_needs_a_condition_that_holds() {
    for_all(btree_map("f[a-z]{1,3}", "[a-c]{1,4}", 1..5), |fields| {
        let condition =
            |(name, value): (&String, &String)| json!(["EQ", format!("${}", name.to_uppercase()), value]);
        let conditions: Vec<_> = fields.iter().map(condition).collect();
        let complete = policy(&conditions).unwrap();
        assert!(complete.check(&fields, 100).is_ok() && complete.check(&fields, 101).is_err());
        assert!(policy(&conditions[1..]).unwrap().check(&fields, 0).is_err());
        for name in fields.keys() {
            let mut changed = fields.clone();
            changed.insert(name.clone(), format!("{}d", fields[name]));
            assert!(complete.check(&changed, 0).is_err());
            changed.remove(name);
            assert!(complete.check(&changed, 0).is_err());
        }
    });
}

#[test]
fn policy_with_an_unknown_condition_is_invalid() {
    for condition in [
        json!({}),
        json!({"key": 1}),
        json!(["ends-with", "$key", "a"]),
        json!(["eq", "key", "a"]),
        json!(["content-length-range", 1]),
        json!(["content-length-range", -1, 1]),
    ] {
        assert_eq!(policy(&[condition]).err(), Some(Code::InvalidPolicyDocument));
    }
}

#[test]
fn only_fields_that_describe_the_object_become_headers() {
    let headers = |name: &str, value: &str| {
        let headers = headers_from(&[(name.to_owned(), value.to_owned())].into());
        outcome(headers).map(|headers| headers.len())
    };
    for name in [
        "x-amz-copy-source",
        "if-match",
        "host",
        "set-cookie",
        "content-length",
    ] {
        assert_eq!(headers(name, "a"), Ok(0), "{name}");
    }
    assert_eq!(headers("x-amz-meta-a", "a"), Ok(1));
    assert_eq!(headers("x-amz-meta-a", "a\r\nb: c"), Err(Code::InvalidArgument));
    assert_eq!(headers("x-amz-object-lock-new", "a"), Err(Code::NotImplemented));
}

#[test]
fn policy_may_have_final_commas_escapes_and_line_breaks() {
    let text = r#"[a$,\]} "\\\x0b]{0,8}"#;
    for_all((text, "[ \r\n]{0,2}", 1..20_usize), |(key, space, width)| {
        let escape = |character| match character {
            '$' | '"' | '\\' => format!("\\{character}"),
            '\x0b' => "\\v".to_owned(),
            _ => character.to_string(),
        };
        let escaped: String = key.chars().map(escape).collect();
        let document = format!(
            r#"{{"expiration": "1970-01-01T00:01:40Z", "conditions": [["eq", "$key", "{escaped}"],{space}],{space}}}"#
        );
        let encoded = BASE64.encode(document.as_bytes());
        let lines: Vec<_> = encoded
            .as_bytes()
            .chunks(width)
            .map(String::from_utf8_lossy)
            .collect();
        let policy = Policy::parse(&lines.join("\r\n")).unwrap();
        let accepts = |key: String| policy.check(&[("key".to_owned(), key)].into(), 0).is_ok();
        assert!(!accepts(format!("{key},")));
        assert!(accepts(key));
    });
}

#[test]
fn arbitrary_text_is_no_policy() {
    for_all(r#"[\[\]{},"\\$v a]{0,20}"#, |text| {
        let parsed = outcome(Policy::parse(&BASE64.encode(text.as_bytes())));
        assert_eq!(parsed.err(), Some(Code::InvalidPolicyDocument));
    });
}

#[test]
fn file_name_stays_text_in_every_field() {
    let tagging = "<Tagging><TagSet><Tag><Key>n</Key><Value>${filename}</Value></Tag></TagSet></Tagging>";
    for_all("[aü&<=+%#]{1,8}", |name| {
        for (field, value) in [("tagging", tagging), ("x-amz-tagging", "n=${filename}")] {
            let mut fields: Fields = [(field, value), ("key", "${filename}/${filename}")]
                .map(|(field, value)| (field.to_owned(), value.to_owned()))
                .into();
            expand(&mut fields, &format!("C:\\folder\\{name}")).unwrap();
            assert_eq!(fields["key"], format!("{name}/{name}"));
            let headers = headers_from(&fields).unwrap();
            let tags: Vec<_> = form_urlencoded::parse(headers["x-amz-tagging"].as_bytes()).collect();
            assert_eq!(tags, [("n".into(), name.as_str().into())]);
        }
    });
}

#[test]
fn file_name_cannot_multiply_the_size_of_the_fields() {
    let mut fields = [("key".to_owned(), "${filename}".repeat(1_000))].into();
    let expanded = expand(&mut fields, &"a".repeat(1_000));
    assert_eq!(outcome(expanded), Err(Code::MalformedPOSTRequest));
}
