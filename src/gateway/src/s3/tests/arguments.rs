//! Arguments that an operation checks before it calls the coordinator.

use axum::body::Body;

use crate::failure::Code;
use crate::testing::{OfflineGateway, outcome};

const UPLOAD_ID: &str = "0123456789abcdef0123456789abcdef";

#[tokio::test]
async fn page_has_at_most_a_thousand_entries() {
    let offline = OfflineGateway::new();
    for (query, expected) in [
        ("", Ok(1_000)),
        ("max-keys=0", Ok(0)),
        ("max-keys=999", Ok(999)),
        ("max-keys=1001", Ok(1_000)),
        ("max-keys=all", Err(Code::InvalidArgument)),
    ] {
        let call = offline.call(&format!("GET /b?{query}"), &[]).await.unwrap();
        assert_eq!(outcome(call.page_size("max-keys")), expected, "{query}");
    }
}

#[tokio::test]
async fn listed_keys_are_encoded_only_on_request() {
    let offline = OfflineGateway::new();
    for (query, expected) in [
        ("", "dir/a b+é%"),
        ("encoding-type=other", "dir/a b+é%"),
        ("encoding-type=url", "dir/a%20b%2B%C3%A9%25"),
    ] {
        let call = offline.call(&format!("GET /b?{query}"), &[]).await.unwrap();
        assert_eq!(call.encoded("dir/a b+é%"), expected, "{query}");
    }
}

#[tokio::test]
async fn continuation_token_that_encodes_no_id_is_refused() {
    let offline = OfflineGateway::new();
    // The last one is the byte 255, which is not UTF-8.
    for token in ["not base64", "Yi9r=", "Y", "_w"] {
        let line = format!("GET /b?list-type=2&continuation-token={token}");
        let call = offline.call(&line, &[]).await.unwrap();
        assert_eq!(
            outcome(call.list_objects().await).err(),
            Some(Code::InvalidArgument),
            "{token}"
        );
    }
}

#[tokio::test]
async fn source_of_a_copy_needs_a_key_and_a_valid_version() {
    let offline = OfflineGateway::new();
    for (source, expected) in [
        ("", Code::InvalidArgument),
        ("bucket", Code::InvalidArgument),
        ("/bucket/", Code::InvalidArgument),
        ("bucket/?versionId=null", Code::InvalidArgument),
        ("bucket/%FF", Code::InvalidArgument),
        ("bucket/key?versionId=", Code::InvalidArgument),
    ] {
        let header = format!("x-amz-copy-source: {source}");
        let call = offline.call("PUT /b/k", &[&header]).await.unwrap();
        assert_eq!(outcome(call.source().await).err(), Some(expected), "{source}");
    }
}

#[tokio::test]
async fn upload_id_must_have_32_hexadecimal_digits() {
    let offline = OfflineGateway::new();
    let call = offline
        .call(&format!("GET /b/k?uploadId={UPLOAD_ID}"), &[])
        .await
        .unwrap();
    assert_eq!(call.upload().unwrap().name_of(7), format!("s3-{UPLOAD_ID}-00007"));

    let name_of_a_part = format!("{UPLOAD_ID}-00007");
    for id in ["", &UPLOAD_ID[1..], &UPLOAD_ID.replace('a', "g"), &name_of_a_part] {
        let call = offline
            .call(&format!("GET /b/k?uploadId={id}"), &[])
            .await
            .unwrap();
        assert_eq!(outcome(call.upload()).err(), Some(Code::NoSuchUpload), "{id}");
    }
}

#[tokio::test]
async fn part_number_must_be_between_one_and_ten_thousand() {
    let offline = OfflineGateway::new();
    // A valid number gets as far as the check of the upload's id.
    for (query, expected) in [
        ("", Code::InvalidArgument),
        ("partNumber=0", Code::InvalidArgument),
        ("partNumber=1", Code::NoSuchUpload),
        ("partNumber=10000", Code::NoSuchUpload),
        ("partNumber=10001", Code::InvalidArgument),
    ] {
        let call = offline
            .call(&format!("PUT /b/k?uploadId=unknown&{query}"), &[])
            .await
            .unwrap();
        assert_eq!(
            outcome(call.put_part(Body::empty()).await).err(),
            Some(expected),
            "{query}"
        );
    }
}

#[tokio::test]
async fn upload_with_an_impossible_checksum_is_refused() {
    let offline = OfflineGateway::new();
    for (algorithm, kind, expected) in [
        ("MD5", "COMPOSITE", Code::NotImplemented),
        ("SHA256", "FULL_OBJECT", Code::InvalidRequest),
        ("CRC32", "OTHER", Code::InvalidRequest),
    ] {
        let algorithm = format!("x-amz-checksum-algorithm: {algorithm}");
        let kind = format!("x-amz-checksum-type: {kind}");
        let call = offline
            .call("POST /b/k?uploads", &[&algorithm, &kind])
            .await
            .unwrap();
        assert_eq!(
            outcome(call.create_upload().await).err(),
            Some(expected),
            "{algorithm}, {kind}"
        );
    }
}

#[tokio::test]
async fn completion_needs_a_list_of_ascending_parts() {
    let offline = OfflineGateway::new();
    let call = offline
        .call(&format!("POST /b/k?uploadId={UPLOAD_ID}"), &[])
        .await
        .unwrap();
    let list = |numbers: &[i32]| {
        let part = |number| format!("<Part><PartNumber>{number}</PartNumber><ETag>a</ETag></Part>");
        format!("<C>{}</C>", String::from_iter(numbers.iter().map(part)))
    };
    let without_etag = "<C><Part><PartNumber>1</PartNumber></Part></C>".to_owned();
    for (body, expected) in [
        (String::new(), Code::MalformedXML),
        (without_etag, Code::MalformedXML),
        (list(&[]), Code::MalformedXML),
        (list(&[-1]), Code::MalformedXML),
        (list(&Vec::from_iter(1..=10_001)), Code::MalformedXML),
        (list(&[2, 1]), Code::InvalidPartOrder),
        (list(&[1, 1]), Code::InvalidPartOrder),
    ] {
        let response = call.complete_upload(Body::from(body.clone())).await;
        assert_eq!(outcome(response).err(), Some(expected), "{body:.120}");
    }
}
