//! Paging and filters of lists.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use zephyrfs_proto::coordinator as wire;

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::Transport;
use crate::harness::requests::{assert_invalid, json_file};

#[tokio::test(flavor = "multi_thread")]
async fn pages_cover_the_list_without_overlap() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    for number in 0..7 {
        replica.register_file(&format!("f{number}"), &[]).await;
    }
    let mut seen = Vec::new();
    let mut token = String::new();
    loop {
        let page = replica
            .get(&format!("/api/v1/files?limit=3&page_token={token}"))
            .await;
        assert_eq!(page.status, 200, "{page:?}");
        let items = page.body["items"].as_array().unwrap();
        seen.extend(
            items
                .iter()
                .map(|item| item["file_id"].as_str().unwrap().to_owned()),
        );
        match page.body["next_page_token"].as_str() {
            Some(next) => token = next.to_owned(),
            None => break,
        }
    }
    assert_eq!(
        seen,
        (0..7).map(|number| format!("f{number}")).collect::<Vec<_>>()
    );
    let all = replica.get("/api/v1/files").await;
    assert_eq!(all.body["next_page_token"], json!(null));
    let keys: BTreeSet<_> = all.body["items"][0]
        .as_object()
        .unwrap()
        .keys()
        .cloned()
        .collect();
    let expected = [
        "file_id",
        "file_name",
        "file_size",
        "file_hash",
        "chunk_count",
        "owner_node_id",
        "created_at",
        "created_at_millis",
        "hash_is_chunk_id",
        "is_restored",
        "written_at",
        "content_type",
        "digests",
        "attributes",
    ];
    assert_eq!(keys, expected.map(str::to_owned).into());
}

#[tokio::test(flavor = "multi_thread")]
async fn node_list_filters_by_status() {
    let replica = Replica::start().await;
    replica.register_nodes(&["n1", "n2", "n3"]).await;
    replica.post_nothing("/api/v1/nodes/n2/drain").await;
    let ids = async |query: &str| {
        let page = replica.get(&format!("/api/v1/nodes{query}")).await;
        let items = page.body["items"].as_array().unwrap().clone();
        items
            .iter()
            .map(|node| node["node_id"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(ids("").await, ["n1", "n2", "n3"]);
    assert_eq!(ids("?status=draining").await, ["n2"]);
    assert_eq!(ids("?status=active&limit=1").await, ["n1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_list_parameters_are_named() {
    let replica = Replica::start().await;
    for (path, details) in [
        ("files?limit=1001", "limit: must be a whole number from 1 to 1000"),
        ("files?limit=0", "limit: must be a whole number from 1 to 1000"),
        (
            "files?page_token=zz",
            "page_token: must be the unchanged next_page_token",
        ),
        (
            "files?page_token=6A",
            "page_token: must be the unchanged next_page_token",
        ),
        (
            "nodes?status=asleep",
            "status: must be active, inactive, maintenance or draining",
        ),
        ("nodes?status=", "status: must not be empty"),
        ("nodes?limit=1&limit=2", "limit: must be given once"),
        ("tasks?state=done", "state: must be pending or issued"),
        ("tasks?node=%0A", "node: must not contain control characters"),
        ("tasks?consistency=sometimes", "consistency: must be"),
    ] {
        let response = replica.get(&format!("/api/v1/{path}")).await;
        response.assert_error(400, details);
    }
    let tasks = replica
        .get("/api/v1/tasks?node=n1&state=pending&limit=1000")
        .await;
    assert_eq!(tasks.body, json!({"items": [], "next_page_token": null}));
}

#[tokio::test]
async fn grpc_lists_are_filtered_and_paged() {
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b"]).await;
    replica.client(Transport::Grpc).ok(Call::Drain("a")).await;
    let mut client = replica.grpc();
    let list = |status: &str| wire::ListNodesRequest {
        status: status.to_owned(),
        limit: 1,
        page_token: String::new(),
    };
    let page = client.list_nodes(list("draining")).await.unwrap().into_inner();
    assert_eq!(
        (page.items[0].node_id.as_str(), page.next_page_token.as_str()),
        ("a", "")
    );
    assert_eq!(page.items[0].registered_at, 1_700_000_000);
    let page = client.list_nodes(list("")).await.unwrap().into_inner();
    assert!(!page.next_page_token.is_empty());
    let tasks = client.list_tasks(wire::ListTasksRequest::default()).await;
    assert_eq!(tasks.unwrap().into_inner(), wire::ListTasksResponse::default());
    let invalid = wire::ListFilesRequest {
        page_token: "?".to_owned(),
        ..wire::ListFilesRequest::default()
    };
    assert_invalid(client.list_files(invalid).await, "page_token");
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_lists_one_level_from_any_start() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    replica.register_file("a", &[]).await;
    let others = ["b/\u{10ffff}x", "b0", "c/d/e", "d"].map(str::to_owned);
    for file_id in (0..40).map(|number| format!("b/{number}")).chain(others) {
        let sources = vec![wire::FileSource {
            file_id: "a".into(),
            ..Default::default()
        }];
        let copied = replica
            .grpc()
            .compose_file(wire::ComposeFileRequest {
                file_id,
                sources,
                ..Default::default()
            })
            .await;
        assert_eq!(copied.unwrap().into_inner().outcome, "new");
    }
    for (start, with_sizes, expected) in [
        ("", true, "a b/41 b0 c/1 d"),
        ("", false, "a b/0 b0 c/0 d"),
        ("b/", true, "b0 c/1 d"),
        ("b1", false, "c/0 d"),
    ] {
        let mut request = wire::ListFolderRequest {
            limit: 1,
            delimiter: "/".into(),
            start_after: start.into(),
            with_sizes,
            ..Default::default()
        };
        let mut seen = Vec::new();
        while seen.is_empty() || !request.page_token.is_empty() {
            let page = replica
                .grpc()
                .list_folder(request.clone())
                .await
                .unwrap()
                .into_inner();
            seen.extend(page.items.into_iter().map(|entry| entry.file.unwrap().file_id));
            seen.extend(
                page.folders
                    .iter()
                    .map(|folder| format!("{}{}", folder.prefix, folder.files)),
            );
            request.page_token = page.next_page_token.unwrap_or_default();
        }
        assert_eq!(seen.join(" "), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_subfolder_is_added_up_without_its_folders_and_deleted_files() {
    let replica = Replica::start().await;
    replica.register_nodes(&["n1"]).await;
    let ids = (0..1_200).map(|number| format!("a/{number:04}"));
    let files: Vec<_> = ids
        .chain(["b/1".to_owned()])
        .map(|id| json_file(&id, &[&id[2..]]))
        .collect();
    for batch in files.chunks(200) {
        assert_eq!(
            replica
                .post("/api/v1/files", json!({"files": batch}))
                .await
                .status,
            200
        );
    }
    replica.delete_file("a/0500").await;
    let folder =
        json!({"file_id": "a/folder/", "file_size": 0, "chunks": [], "attributes": {"kind": "folder"}});
    let begun = replica
        .post("/api/v1/uploads", json!({"uploads": [folder]}))
        .await;
    let commit = json!({"file_id": "a/folder/", "upload_id": begun.body["results"][0]["upload_id"]});
    replica
        .post("/api/v1/uploads/commit", json!({"uploads": [commit]}))
        .await;
    assert_eq!(replica.get("/api/v1/files/a%2Ffolder%2F").await.status, 200);

    let mut request = wire::ListFolderRequest {
        delimiter: "/".into(),
        with_sizes: true,
        ..Default::default()
    };
    let mut sums = BTreeMap::<_, (i64, i64)>::new();
    while sums.is_empty() || !request.page_token.is_empty() {
        let page = replica
            .grpc()
            .list_folder(request.clone())
            .await
            .unwrap()
            .into_inner();
        for folder in page.folders {
            let sum = sums.entry(folder.prefix).or_default();
            *sum = (sum.0 + folder.files, sum.1 + folder.size);
        }
        request.page_token = page.next_page_token.unwrap_or_default();
    }
    assert_eq!(json!(sums), json!({"a/": [1_199, 1_199_000], "b/": [1, 1_000]}));
}
