//! The OpenAPI document and the documentation page.

use std::collections::BTreeSet;

use reqwest::Method;
use serde_json::{Value, json};

use crate::harness::Replica;
use crate::harness::rest::send;

async fn description(replica: &Replica) -> Value {
    replica.get("/api/openapi.json").await.body
}

#[tokio::test(flavor = "multi_thread")]
async fn openapi_document_lists_the_released_routes() {
    let replica = Replica::start().await;
    let description = description(&replica).await;
    let mut found = BTreeSet::new();
    for (path, item) in description["paths"].as_object().unwrap() {
        for method in item.as_object().unwrap().keys() {
            found.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let released = include_str!("../../../../../tests/end_to_end/interface/released.txt");
    for route in released.lines().filter_map(|line| line.strip_prefix("route ")) {
        assert!(found.contains(route), "{route} is not described");
    }
    // The address of the server is relative to the description.
    let mut same = replica.get("/api/v1/openapi.json").await.body;
    let servers = [&same, &description].map(|from| from["servers"][0]["url"].clone());
    assert_eq!(servers, ["../..", ".."]);
    same["servers"] = description["servers"].clone();
    assert_eq!(same, description);
}

#[tokio::test(flavor = "multi_thread")]
async fn operation_ids_are_unique_and_links_refer_to_them() {
    let replica = Replica::start().await;
    let description = description(&replica).await;
    let operations: Vec<&Value> = description["paths"]
        .as_object()
        .unwrap()
        .values()
        .flat_map(|item| item.as_object().unwrap().values())
        .collect();
    let mut names = BTreeSet::new();
    for operation in &operations {
        let name = operation["operationId"].as_str().unwrap();
        assert!(names.insert(name), "duplicate operation id: {name}");
    }
    let mut links = 0;
    for operation in &operations {
        for response in operation["responses"].as_object().unwrap().values() {
            for link in response["links"]
                .as_object()
                .into_iter()
                .flat_map(|links| links.values())
            {
                assert!(names.contains(link["operationId"].as_str().unwrap()), "{link}");
                links += 1;
            }
        }
    }
    assert_eq!(links, 18);
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_bounds_match_the_configured_limits() {
    let replica = Replica::start_with(|settings| {
        settings.limits.max_id_length = 77;
        settings.limits.max_chunks_per_file = 5;
    })
    .await;
    let description = description(&replica).await;
    let schemas = description["components"]["schemas"].as_object().unwrap();
    assert_eq!(schemas["Id"]["maxLength"], 77);
    assert_eq!(schemas["ChunkList"]["maxItems"], 5);
    for (name, schema) in schemas {
        assert_ne!(
            schema["$ref"],
            json!(format!("#/components/schemas/{name}")),
            "the schema refers to itself"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_body_examples_are_valid_requests() {
    let replica = Replica::start().await;
    let description = description(&replica).await;
    let example = |path: &str, method: &str| {
        let schema =
            &description["paths"][path][method]["requestBody"]["content"]["application/json"]["schema"];
        let reference = schema.get("$ref").unwrap_or(&schema["oneOf"][0]["$ref"]);
        let pointer = reference.as_str().unwrap().strip_prefix('#').unwrap();
        let examples = &description.pointer(pointer).unwrap()["examples"];
        assert!(examples[0].is_object(), "{method} {path} has no example");
        examples[0].clone()
    };
    // Ordered so that each request finds the objects that it needs.
    let bodies = [
        ("/api/v1/encryptable-files/swap", "post", "", 404),
        ("/api/v1/file-keys", "post", "", 200),
        ("/api/v1/key-renames", "post", "", 200),
        // This cluster does not encrypt.
        ("/api/v1/key-replacements", "post", "", 409),
        ("/api/v1/nodes/register", "post", "", 200),
        ("/api/v1/files/register", "post", "", 201),
        ("/api/v1/files", "post", "", 200),
        ("/api/v1/chunks/{id}/locations", "put", "report-0", 200),
        ("/api/v1/nodes/{id}/heartbeat", "post", "node-1", 200),
        ("/api/v1/chunk-locations", "post", "", 200),
        ("/api/v1/uploads", "post", "", 200),
        ("/api/v1/uploads/checked", "post", "", 200),
        ("/api/v1/uploads/commit", "post", "", 200),
        // The ids of uploads and versions are made up.
        ("/api/v1/uploads/abort", "post", "", 404),
        ("/api/v1/deleted-files/restore", "post", "", 404),
        ("/api/v1/deleted-files/purge", "post", "", 404),
        ("/api/v1/compositions", "post", "", 404),
        ("/api/v1/file-changes", "post", "", 200),
        ("/api/v1/file-lookups", "post", "", 200),
        ("/api/v1/versions/withdraw", "post", "", 200),
        ("/api/v1/locks", "post", "", 404),
        ("/api/v1/policies", "post", "", 200),
        ("/api/v1/nodes/{id}/maintenance", "post", "node-1", 200),
        // No other node can store the copies of this one.
        ("/api/v1/nodes/{id}/drain", "post", "node-1", 409),
        ("/api/v1/nodes/{id}/decommission", "post", "node-1", 409),
        ("/api/v1/nodes/{id}/unregister", "post", "node-1", 200),
        ("/api/v1/cluster/resize", "post", "", 409),
        ("/api/v1/cluster/transfer-leader", "post", "", 409),
        ("/api/v1/invitations", "post", "", 409),
        ("/api/v1/admin/kit-confirmation", "post", "", 409),
        ("/api/v1/tokens", "post", "", 201),
        ("/api/v1/users", "post", "", 201),
        ("/api/v1/users/{name}/credentials", "post", "anna", 201),
        // This caller is no user.
        ("/api/v1/credentials", "post", "", 409),
        ("/api/v1/tickets", "post", "", 200),
        ("/api/v1/receivers", "post", "", 200),
        ("/api/v1/mirrors", "post", "", 200),
        ("/api/v1/links", "post", "", 201),
        ("/api/v1/links/{id}/drops", "post", "unknown", 404),
        ("/api/v1/certificates/revoke", "post", "", 200),
        // Repair does not run here.
        ("/api/v1/repair/throttle", "post", "", 503),
    ];
    let paths = description["paths"].as_object().unwrap().values();
    let operations = paths.flat_map(|item| item.as_object().unwrap().values());
    let described = operations.filter(|operation| operation.get("requestBody").is_some());
    assert_eq!(described.count(), bodies.len());
    for (path, method, id, status) in bodies {
        let request = replica.request(
            Method::from_bytes(method.to_uppercase().as_bytes()).unwrap(),
            &path.replace("{id}", id).replace("{name}", id),
        );
        let response = send(request.json(&example(path, method))).await;
        assert_eq!(response.status, status, "{method} {path}: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn common_parameters_and_headers_are_described() {
    let replica = Replica::start().await;
    let description = description(&replica).await;
    let mut reads = 0;
    for (path, item) in description["paths"].as_object().unwrap() {
        if !path.starts_with("/api/v1/") {
            continue;
        }
        for (method, operation) in item.as_object().unwrap() {
            let names: Vec<&str> = operation["parameters"]
                .as_array()
                .unwrap()
                .iter()
                .map(|parameter| parameter["name"].as_str().unwrap())
                .collect();
            assert!(names.contains(&"Request-Timeout"), "{method} {path}");
            for (status, response) in operation["responses"].as_object().unwrap() {
                let headers = &response["headers"];
                for header in ["X-Applied-Index", "X-Leader"] {
                    let is_described = headers.get(header).is_some();
                    // The request head was too large to parse the request.
                    assert_eq!(
                        is_described,
                        status != "431",
                        "{header}: {method} {path} {status}"
                    );
                }
            }
            // These are answered by the replica itself, or always with the newest state.
            let has_fixed_freshness = [
                "cluster",
                "admin",
                "watch",
                "relay-admission",
                "public-files",
                "cors-rules",
                "caller",
                "links",
            ]
            .iter()
            .any(|name| path["/api/v1/".len()..].starts_with(name));
            if method == "get" && !has_fixed_freshness {
                for name in ["consistency", "at_least", "max_staleness"] {
                    assert!(names.contains(&name), "{name}: {path}");
                }
                reads += 1;
            }
        }
    }
    assert_eq!(reads, 37);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_schema_references_resolve() {
    let replica = Replica::start().await;
    let description = description(&replica).await;
    let mut references = BTreeSet::new();
    collect_references(&description, &mut references);
    assert!(references.len() > 20);
    for reference in references {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(description.pointer(pointer).is_some(), "{reference}");
    }
}

fn collect_references(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(object) => {
            if let Some(Value::String(reference)) = object.get("$ref") {
                found.insert(reference.clone());
            }
            object.values().for_each(|value| collect_references(value, found));
        }
        Value::Array(items) => items.iter().for_each(|value| collect_references(value, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn docs_page_loads_no_external_resources() {
    let replica = Replica::start().await;
    let text = async |path: &str| {
        let response = replica.request(Method::GET, path).send().await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        response.text().await.unwrap()
    };
    let page = text("/docs").await;
    assert!(page.contains("swagger-ui"), "{page}");
    assert!(!page.contains("http://") && !page.contains("https://"), "{page}");
    let start = text("/docs/swagger-initializer.js").await;
    assert!(start.contains("\"../api/openapi.json\""), "{start}");
    assert!(start.contains("\"validatorUrl\": \"none\""), "{start}");
    for (asset, content) in [
        ("swagger-ui-bundle.js", "SwaggerUIBundle"),
        ("swagger-ui-standalone-preset.js", "SwaggerUIStandalonePreset"),
        ("swagger-ui.css", ".swagger-ui"),
        ("index.css", "body"),
        ("favicon-16x16.png", "PNG"),
        ("favicon-32x32.png", "PNG"),
    ] {
        assert!(page.contains(asset), "{page}");
        assert!(text(&format!("/docs/{asset}")).await.contains(content), "{asset}");
    }
}
