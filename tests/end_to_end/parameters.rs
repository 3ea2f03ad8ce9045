//! No route ignores a parameter that changes its meaning. The gateway has the same test for its routes.

use serde_json::{Value, json};
use tonic::Code;
use zephyrfs_proto::coordinator::{RemovePolicyRequest, SetPolicyRequest};
use zephyrfs_tests::{Rest, TestNode};

const SELECTIONS: [&str; 5] = ["at", "version", "versionId", "prefix", "recursive"];
const SAFEGUARDS: [&str; 6] = [
    "dry_run",
    "dryRun",
    "dry_rn",
    "if_match",
    "replaces",
    "no-clobber",
];

/// These use `POST` only because their requests are long.
const READS_WITH_BODY: [&str; 4] = ["find_chunks", "find_file_keys", "find_files", "issue_tickets"];

/// A route of the OpenAPI description.
struct Route {
    method: String,
    path: String,
    is_write: bool,
    query: Vec<String>,
    fields: Vec<String>,
}

async fn described_routes(rest: &Rest) -> Vec<Route> {
    let description = rest.get("/api/openapi.json").await.body;
    let mut routes = Vec::new();
    for (path, item) in description["paths"].as_object().unwrap() {
        if !path.starts_with("/api/v1/") {
            continue;
        }
        for (method, operation) in item.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().unwrap().iter();
            let body = &operation["requestBody"]["content"]["application/json"]["schema"];
            routes.push(Route {
                method: method.to_uppercase(),
                path: path.replace(['{', '}'], ""),
                is_write: method != "get"
                    && !READS_WITH_BODY.iter().any(|id| operation["operationId"] == *id),
                query: parameters
                    .filter(|parameter| parameter["in"] == "query")
                    .map(|parameter| parameter["name"].as_str().unwrap().to_owned())
                    .collect(),
                fields: fields_of(body, &description),
            });
        }
    }
    routes
}

fn fields_of(schema: &Value, description: &Value) -> Vec<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return fields_of(description.pointer(&reference[1..]).unwrap(), description);
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        return choices
            .iter()
            .flat_map(|choice| fields_of(choice, description))
            .collect();
    }
    let properties = schema["properties"].as_object().into_iter().flatten();
    properties.map(|(name, _)| name.clone()).collect()
}

async fn assert_refused(rest: &Rest, route: &Route, name: &str, query: &str, body: Option<Value>) {
    let target = format!("{}?{query}", route.path);
    let response = rest.request(&route.method, &target, body.as_ref()).await;
    let details = response.body["details"].as_str().unwrap_or_default();
    assert!(
        response.status == 400 && details.starts_with(&format!("{name}: is not supported here")),
        "{} {target} {body:?}: {response:?}",
        route.method
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn every_route_refuses_the_parameters_that_it_would_ignore() {
    let node = TestNode::start().await;
    let rest = node.rest();
    let routes = described_routes(&rest).await;
    assert!(routes.len() > 60);
    for route in &routes {
        let mut in_query = Vec::from(SELECTIONS.map(str::to_owned));
        let mut in_body = route.query.clone();
        in_query.extend(route.fields.clone());
        in_query.extend(route.query.iter().map(|name| name.to_uppercase()));
        if route.is_write {
            in_query.extend(SAFEGUARDS.map(str::to_owned));
            in_body.extend(SAFEGUARDS.map(str::to_owned));
        }
        for name in in_query.iter().filter(|name| !route.query.contains(name)) {
            assert_refused(&rest, route, name, &format!("{name}=1"), None).await;
        }
        for name in in_body.iter().filter(|name| !route.fields.contains(name)) {
            assert_refused(&rest, route, name, "", Some(json!({name: "1"}))).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn harmless_parameters_and_chosen_names_are_accepted() {
    let node = TestNode::start().await;
    let rest = node.rest();
    for target in [
        "/api/v1/files?_=1&t=2&nocache",
        "/api/v1/cluster?consistency=local",
        "/?version=2",
    ] {
        assert_eq!(rest.get(target).await.status, 200, "{target}");
    }
    let registration = json!({
        "node_id": "n", "addresses": ["n:9000"], "storage_capacity": 1000, "version": "1.2", "capabilities": {"preview": "yes"},
    });
    assert_eq!(
        rest.post("/api/v1/nodes/register", &registration).await.status,
        200
    );
    let copy = json!({"file_id": "b", "sources": [{"file_id": "a"}], "metadata": {"version": "3", "preview": "b.jpg"}});
    let response = rest.post("/api/v1/compositions", &copy).await;
    assert_eq!(response.status, 404, "only its source is missing: {response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_for_all_files_must_be_asked_for() {
    let node = TestNode::start().await;
    let rest = node.rest();
    let mut grpc = node.grpc().await;
    let policies = async || rest.get("/api/v1/policies").await.body["items"].clone();
    for body in [
        json!({"expire_after": "1d"}),
        json!({"keep_deleted": "0s"}),
        json!({"copies": 1}),
        json!({"versions": {"versioning": "on"}}),
    ] {
        let response = rest.post("/api/v1/policies", &body).await;
        assert_eq!(response.status, 400, "{body}");
        let details = response.body["details"].as_str().unwrap();
        assert!(details.starts_with("prefix: is required"), "{details}");

        let message: SetPolicyRequest = serde_json::from_value(body.clone()).unwrap();
        let refusal = grpc.set_policy(message).await.unwrap_err();
        assert_eq!(refusal.code(), Code::InvalidArgument, "{body}");
        assert_eq!(refusal.message(), details);
    }
    assert_eq!(policies().await, json!([]));

    // The command line sends an empty prefix for `/`. Both name the same policy.
    let explicit = json!({"prefix": "", "expire_after": "1d"});
    assert_eq!(rest.post("/api/v1/policies", &explicit).await.status, 200);
    let expiry = SetPolicyRequest {
        prefix: "/".to_owned(),
        expire_after: Some("2d".to_owned()),
        ..SetPolicyRequest::default()
    };
    assert!(grpc.set_policy(expiry).await.unwrap().into_inner().success);

    assert_eq!(rest.request("DELETE", "/api/v1/policies", None).await.status, 400);
    let mut removal = RemovePolicyRequest::default();
    let refusal = grpc.remove_policy(removal.clone()).await.unwrap_err();
    assert_eq!(refusal.code(), Code::InvalidArgument);
    let listed = policies().await;
    assert_eq!(listed.as_array().unwrap().len(), 1, "{listed}");
    removal.prefix = "/".to_owned();
    assert!(grpc.remove_policy(removal).await.unwrap().into_inner().success);
}
