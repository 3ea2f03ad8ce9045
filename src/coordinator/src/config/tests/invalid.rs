use super::setup;

/// Invalid files, and the expected parts of the error besides the file name.
const WRONG: [(&str, &[&str]); 35] = [
    (
        "grpc: {port: abc}",
        &["`grpc.port`", "a port from 0 to 65535", "`abc`"],
    ),
    ("grpc: {port: 65536}", &["`grpc.port`", "65535", "`65536`"]),
    ("grpc: {port: -1}", &["`grpc.port`", "`-1`"]),
    ("grpc: {port: 80.5}", &["`grpc.port`", "`80.5`"]),
    ("grpc: {port: true}", &["`grpc.port`", "`true`"]),
    ("grpc: {port: }", &["`grpc.port`", "but is empty"]),
    ("grpc: {port: ''}", &["`grpc.port`", "but is empty"]),
    ("grpc: {port: [1]}", &["`grpc.port`", "an invalid list"]),
    ("grpc: {port: {a: 1}}", &["`grpc.port`", "a section"]),
    ("grpc: {port: 99999999999999999999999}", &["`grpc.port`"]),
    (
        "grpc: {max_message_size: 1}",
        &["`grpc.max_message_size`", "bytes from 1024 to 1073741824", "`1`"],
    ),
    (
        "http: {enabled: maybe}",
        &["`http.enabled`", "true or false", "`maybe`"],
    ),
    (
        "http: {enabled: 1}",
        &["`http.enabled`", "true or false", "number `1`"],
    ),
    (
        "http: {cors_origins: ['*', 'https://a.b']}",
        &["`http.cors_origins`", "an invalid list"],
    ),
    (
        "http: {cors_origins: https://a.b/path}",
        &["`http.cors_origins`", "`https://a.b/path`"],
    ),
    (
        "auth: {trusted_networks: [203.0.113.0/33]}",
        &["`auth.trusted_networks`", "`203.0.113.0/33`"],
    ),
    (
        "coordinator: {heartbeat_interval: 10}",
        &["`coordinator.heartbeat_interval`", "such as 250ms", "number `10`"],
    ),
    (
        "coordinator: {heartbeat_interval: soon}",
        &["a duration", "`soon`"],
    ),
    (
        "coordinator: {heartbeat_interval: 0s}",
        &["from 10ms to 1day", "`0s`"],
    ),
    (
        "coordinator: {heartbeat_interval: -5s}",
        &["`coordinator.heartbeat_interval`", "`-5s`"],
    ),
    (
        "coordinator: {heartbeat_interval: 18446744073709551615s1000ms}",
        &["a duration"],
    ),
    (
        "coordinator: {brake_ratio: 1.5}",
        &["`coordinator.brake_ratio`", "from 0.01 to 1", "`1.5`"],
    ),
    (
        "coordinator: {brake_ratio: .nan}",
        &["`coordinator.brake_ratio`", "`.nan`"],
    ),
    (
        "coordinator: {replication_factor: 0}",
        &["`coordinator.replication_factor`", "from 1 to 100", "`0`"],
    ),
    (
        "database: {type: mysql}",
        &["`database.type`", "redb, bbolt or postgres", "`mysql`"],
    ),
    (
        "database: {path: 5}",
        &["`database.path`", "a path", "the number `5`"],
    ),
    ("cluster: {name: 'a b'}", &["`cluster.name`", "letters", "`a b`"]),
    (
        "cluster: {peers: 'a:1,b'}",
        &["`cluster.peers`", "addresses such as", "`a:1,b`"],
    ),
    (
        "cluster: {peers: [a:1, 2]}",
        &["`cluster.peers`", "a list with the number `2`"],
    ),
    (
        "cluster: {peers: [a:1, b]}",
        &["`cluster.peers`", "addresses such as", "a list with `b`"],
    ),
    (
        "cluster: {peers: [[a:1]]}",
        &["`cluster.peers`", "an invalid list"],
    ),
    (
        "cluster: {advertise: 'http://a:1'}",
        &["`cluster.advertise`", "an address"],
    ),
    ("grpc: 5", &["`grpc` must be a section", "a number"]),
    ("- a", &["the file must be a section", "a list"]),
    ("dev: text", &["`dev` must be a section", "a string"]),
];

#[test]
fn invalid_value_is_rejected_with_key_and_expected_format() {
    for (text, parts) in WRONG {
        let error = setup().yaml(text).error();
        assert!(error.starts_with("config.yaml: "), "{text}: {error}");
        for part in parts {
            assert!(error.contains(part), "{text}: {error}: {part}");
        }
    }
}

#[test]
fn unknown_key_is_rejected_with_similar_key() {
    for (text, key, nearest) in [
        ("grpc: {prot: 1}", "grpc.prot", "grpc.port"),
        ("gprc: {port: 1}", "gprc", "grpc"),
        ("gprc:", "gprc", "grpc"),
        (
            "replication_factor: 3",
            "replication_factor",
            "coordinator.replication_factor",
        ),
        (
            "coordinator: {repair_delay: {few: 1s}, x: 1}",
            "coordinator.x",
            "coordinator.",
        ),
        ("Grpc: {port: 1}", "Grpc", "grpc"),
        ("profile: {a: {}}", "profile", "profiles"),
        ("limits: {8080: 1}", "limits.8080", "limits."),
    ] {
        let error = setup().yaml(text).error();
        let expected = format!("config.yaml: unknown key `{key}`; did you mean `{nearest}");
        assert!(error.starts_with(&expected), "{text}: {error}");
    }
}

#[test]
fn dotted_key_in_file_is_rejected() {
    let error = setup().yaml("grpc.port: 1").error();
    assert!(
        error.starts_with("config.yaml: unknown key `grpc.port`; keys in a file must not contain dots"),
        "{error}"
    );
}

#[test]
fn errors_stay_on_one_line() {
    let error = setup().yaml("\"a\\nb\\e[31m\": 1").error();
    assert!(error.contains("a\\nb\\u{1b}[31m"), "{error}");
    let error = setup().yaml("grpc: {port: \"x\\ny\"}").error();
    assert!(error.contains("`x\\ny`"), "{error}");
    let error = setup()
        .yaml(&format!("grpc: {{port: {}}}", "x".repeat(10_000)))
        .error();
    assert!(error.len() < 400, "{error}");
}

#[test]
fn optional_settings_can_be_empty() {
    for text in [
        "database: {url: ''}",
        "database: {url: }",
        "cluster: {peers: , advertise: '', name: ~}",
    ] {
        assert_eq!(setup().yaml(text).config(), setup().config(), "{text}");
    }
    assert!(
        setup()
            .yaml("cluster: {peers: []}")
            .config()
            .cluster
            .peers
            .is_empty()
    );
    assert!(
        setup()
            .yaml("http: {cors_origins: []}")
            .config()
            .http
            .cors_origins
            .is_empty()
    );
    let emptied = setup().yaml("database: {url: 'postgres://h/d'}\ndev: {database: {url: ''}}");
    assert_eq!(emptied.arg("--profile=dev").config().database.url, None);
}
