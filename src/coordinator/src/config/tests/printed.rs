use super::super::table::all_settings;
use super::super::{effective_yaml, markdown_table};
use super::setup;

#[test]
fn printed_configuration_loads_to_same_values() {
    let loaded = setup()
        .yaml(
            "data_path: 'a \"b\" # c: {}'\nhttp: {cors_origins: []}\n\
             coordinator: {gc_grace: 90m, repair_delay: 0s, repair_delay_few: 2520001ms, brake_ratio: 0.25}\n\
             dev: {cluster: {replicas: 3}}",
        )
        .env("CLUSTER_PEERS", "a:1,b:2")
        .arg("--profile=dev")
        .arg("--grpc-port=0")
        .load()
        .unwrap();
    let printed = effective_yaml(&loaded.effective);
    assert_eq!(setup().yaml(&printed).config(), loaded.config, "{printed}");
}

#[test]
fn printed_configuration_shows_origins() {
    let loaded = setup()
        .yaml("http: {port: 1}")
        .env("GRPC_PORT", "2")
        .arg("--metrics-port=3")
        .load()
        .unwrap();
    let printed = effective_yaml(&loaded.effective);
    for line in [
        "data_path: \"./data\"\n",
        "database:\n  type: \"redb\"\n",
        "  # url is not set\n",
        "  # cache_size is not set (default: an eighth of the memory limit)\n",
        "  port: 1  # config.yaml\n",
        "  port: 2  # environment variable GRPC_PORT\n",
        "  metrics_port: 3  # --metrics-port\n",
        "  name: \"replica-a\"  # host name\n",
        "  cleanup_interval: 5m\n",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
}

#[test]
fn reference_lists_every_setting() {
    let table = markdown_table();
    assert_eq!(table.lines().count(), all_settings().count() + 2);
    for row in [
        "| `grpc.port` | `8080` | GRPC_PORT | `--grpc-port` | port of the gRPC API; 0 picks a free port (for tests) |",
        "| `cluster.name` | host name | REPLICA_NAME |  | unique, stable name of this replica |",
        "| `database.url` |  | DATABASE_URL |  | PostgreSQL URL; masked in all output |",
    ] {
        assert!(table.lines().any(|line| line == row), "{row}: {table}");
    }
}

#[test]
fn documentation_contains_current_reference() {
    let page = include_str!("../../../../../docs/reference/configuration.md");
    let table = markdown_table();
    assert!(
        page.contains(table.trim()),
        "docs/reference/configuration.md is out of date; run scripts/generate-reference target/debug"
    );
}
