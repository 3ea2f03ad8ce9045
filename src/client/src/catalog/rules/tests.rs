//! The lookups that each rule makes, tested with real HTTP servers.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_api_client::{Api, Client};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_fixtures::http::{FakeServer, Reaction};
use zephyrfs_proto::coordinator::FileSummary;

use super::encryption::is_encrypted;
use super::names::NameRules;

fn api(server: &FakeServer) -> Api {
    let client = Client::new(server.url().parse().unwrap(), "test/1.0");
    Api::new(Arc::new(client), Duration::from_secs(30))
}

fn server(bodies: &[Value]) -> FakeServer {
    FakeServer::start(bodies.iter().map(|body| Reaction::reply(200, body.to_string())))
}

fn page(ids: &[&str], next_page_token: Option<&str>) -> Value {
    let items: Vec<_> = ids.iter().map(|id| json!({"file_id": id})).collect();
    json!({"items": items, "next_page_token": next_page_token})
}

fn folder_page(id: &str, hash: &str) -> Value {
    json!({"items": [{"file": {"file_id": id, "file_hash": hash}}]})
}

#[tokio::test]
async fn only_the_command_line_refuses_new_content_for_a_file_that_is_also_a_folder() {
    for (rules, has_clash, requests) in [
        (NameRules::COMMAND_LINE, true, 1),
        (NameRules::BROWSER, false, 2),
        (NameRules::S3, false, 0),
    ] {
        let server = server(&[page(&["a/b"], None), folder_page("a", "")]);
        let clash = rules.find_clash(&api(&server), "a").await.unwrap();
        assert_eq!(clash.is_some(), has_clash, "{rules:?}");
        assert_eq!(server.lines().len(), requests, "{rules:?}");
    }
    let server = server(&[page(&["a/b"], None), page(&[], None)]);
    let clash = NameRules::BROWSER.find_clash(&api(&server), "a").await.unwrap();
    assert!(clash.is_some());
}

#[tokio::test]
async fn browser_looks_for_files_only_at_the_folders_that_it_would_create() {
    for (first_ids, expected) in [
        // The folder exists.
        (vec![vec!["a/b/x"]], None),
        (vec![vec![], vec!["a/x"]], None),
        (vec![vec!["a/b.txt"], vec!["a/b.txt"]], None),
        (vec![vec![], vec!["a"], vec![]], Some("a")),
        (vec![vec!["a/b"], vec![]], Some("a/b")),
        // The clash exists already.
        (vec![vec!["a/b"], vec!["a/b/x"]], None),
    ] {
        let pages: Vec<_> = first_ids.iter().map(|ids| page(ids, None)).collect();
        let server = server(&pages);
        let clash = NameRules::BROWSER
            .find_clash(&api(&server), "a/b/")
            .await
            .unwrap();
        assert_eq!(
            clash.as_ref().map(|clash| clash.stored()),
            expected,
            "{first_ids:?}"
        );
        assert_eq!(server.lines().len(), pages.len(), "{first_ids:?}");
    }
}

#[test]
fn file_is_encrypted_if_its_hash_names_a_key() {
    let key: EncryptionKey = EncryptionKey::generate().unwrap().parse().unwrap();
    let plain = blake3::hash(b"").to_string();
    for (file_hash, expected) in [(key.seal([]), true), (plain, false), (String::new(), false)] {
        let file = FileSummary {
            file_hash,
            ..FileSummary::default()
        };
        assert_eq!(is_encrypted(&file), expected, "{}", file.file_hash);
    }
}
