use crate::failure::Code;
use crate::s3::features::resource_of;
use crate::testing::{OfflineGateway, outcome};

#[tokio::test]
async fn write_selects_one_resource_and_has_only_known_parameters() {
    const REFUSED: Result<&str, Code> = Err(Code::NotImplemented);
    let offline = OfflineGateway::new();
    for (query, expected) in [
        ("", Ok("")),
        (
            "list-type=2&prefix=a&delimiter=/&max-keys=1&x-id=ListObjects",
            Ok(""),
        ),
        ("response-content-type=a/b", Ok("")),
        ("X-Amz-Meta-A=1", Ok("")),
        ("versionId=null", Ok("")),
        ("delete", Ok("delete")),
        ("location", Ok("location")),
        ("tagging", Ok("tagging")),
        ("partNumber=1&uploadId=u", Ok("uploadId")),
        (
            "uploads&key-marker=k&upload-id-marker=u&max-uploads=1",
            Ok("uploads"),
        ),
        ("versioning", Ok("versioning")),
        ("versions&version-id-marker=", Ok("versions")),
        ("versionId=3", REFUSED),
        ("acl", Ok("acl")),
        ("policy", Ok("policy")),
        ("upload", REFUSED),
        ("Uploads", REFUSED),
        ("=1", REFUSED),
        ("uploads&acl", REFUSED),
        ("uploads&delete", REFUSED),
        // A parameter cannot bring in a header that is not supported.
        ("x-amz-acl=public-read-write", REFUSED),
    ] {
        let call = offline.call(&format!("PUT /b?{query}"), &[]).await.unwrap();
        assert_eq!(outcome(resource_of(&call)), expected, "{query}");
    }
}

#[tokio::test]
async fn read_ignores_unknown_parameters_but_not_unsupported_operations() {
    let offline = OfflineGateway::new();
    for (query, expected) in [
        ("new-option=1", Ok("")),
        ("torrent&new-option", Ok("torrent")),
        ("versionId=3", Ok("")),
        ("tagging&versionId=3", Ok("tagging")),
        ("acl&versionId=3", Err(Code::NotImplemented)),
    ] {
        let call = offline.call(&format!("GET /b/k?{query}"), &[]).await.unwrap();
        assert_eq!(outcome(resource_of(&call)), expected, "{query}");
    }
}

#[tokio::test]
async fn headers_that_ask_for_what_the_gateway_does_are_accepted() {
    let offline = OfflineGateway::new();
    for header in [
        "x-other: 1",
        "x-amz-meta-anything: 1",
        "x-amz-acl: ",
        "x-amz-acl: Private",
        "x-amz-acl: bucket-owner-full-control",
        "x-amz-storage-class: STANDARD",
        "x-amz-tagging: ",
        "x-amz-metadata-directive: COPY",
        "x-amz-metadata-directive: REPLACE",
        "x-amz-object-ownership: BucketOwnerEnforced",
        "x-amz-bucket-object-lock-enabled: False",
        "x-amz-object-lock-mode: COMPLIANCE",
        "x-amz-bypass-governance-retention: true",
        "x-amz-checksum-mode: ENABLED",
        "x-amz-copy-source-if-none-match: *",
        "x-amz-user-agent: sdk",
        "x-amz-object-annotation-directive: EXCLUDE",
        "x-amz-something-new: 1",
        "x-amz-meta-encryption-if-any: 1",
        "x-amz-server-side-encryption: AES256",
    ] {
        let call = offline.call("PUT /b/k", &[header]).await.unwrap();
        assert_eq!(outcome(resource_of(&call)), Ok(""), "{header}");
    }
}

#[tokio::test]
async fn headers_that_ask_for_more_are_refused() {
    let offline = OfflineGateway::new();
    for header in [
        "x-amz-acl: public-read-write",
        "x-amz-grant-read: id=1",
        "x-amz-storage-class: GLACIER",
        "x-amz-rename-source: a",
        "x-amz-if-match-size: 1",
        "x-amz-copy-source-if-new: 1",
        "x-amz-expected-bucket-owner: 1",
        "x-amz-metadata-directive: MERGE",
        "x-amz-object-ownership: ObjectWriter",
        "x-amz-bucket-object-lock-enabled: true",
        "x-amz-object-lock-new: 1",
        "x-amz-server-side-encryption: aws:kms",
        "x-amz-copy-source-server-side-encryption-customer-key: a2V5",
        "x-amz-server-side-encryption-customer-key: a2V5",
        "x-amz-write-offset-bytes: 1",
        "x-amz-checksum-md5: AAAA",
        "x-amz-checksum: 1",
    ] {
        let call = offline.call("PUT /b/k", &[header]).await.unwrap();
        assert_eq!(outcome(resource_of(&call)), Err(Code::NotImplemented), "{header}");
    }
}

#[tokio::test]
async fn lock_is_refused_where_it_would_be_ignored() {
    let offline = OfflineGateway::new();
    for line in ["PUT /b", "POST /b/k?uploadId=u", "PUT /b/k?tagging"] {
        let call = offline
            .call(line, &["x-amz-object-lock-legal-hold: ON"])
            .await
            .unwrap();
        assert_eq!(outcome(resource_of(&call)), Err(Code::NotImplemented), "{line}");
    }
}

#[tokio::test]
async fn every_value_of_a_repeated_header_must_be_supported() {
    let offline = OfflineGateway::new();
    let headers = ["x-amz-acl: private", "x-amz-acl: public-read-write"];
    let call = offline.call("PUT /b/k", &headers).await.unwrap();
    assert_eq!(outcome(resource_of(&call)), Err(Code::NotImplemented));
}
