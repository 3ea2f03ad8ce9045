use super::super::sections::DatabaseEngine;
use super::super::table::all_settings;
use super::setup;

const DEFAULT_FILE: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/config.yaml"));

#[test]
fn default_file_matches_built_in_defaults() {
    assert_eq!(setup().yaml(DEFAULT_FILE).config(), setup().config());
}

#[test]
fn environment_overrides_default_file() {
    let config = setup()
        .yaml(DEFAULT_FILE)
        .env("DATABASE_URL", "postgres://h/d")
        .config();
    assert_eq!(config.database.engine, DatabaseEngine::Postgres);
}

#[test]
fn default_file_lists_every_setting_in_order() {
    let mut rest = DEFAULT_FILE;
    for setting in all_settings() {
        let (section, name) = setting.key.split_once('.').unwrap_or(("", setting.key));
        let indent = if section.is_empty() { "" } else { "  " };
        let (live, commented) = (format!("\n{indent}{name}:"), format!("\n{indent}# {name}:"));
        let position = rest.find(&live).or_else(|| rest.find(&commented));
        let position = position.unwrap_or_else(|| panic!("{} is missing or out of order", setting.key));
        rest = &rest[position + 1..];
    }
}

#[test]
fn profiles_of_default_file_are_valid() {
    for profile in ["dev", "prod"] {
        setup().yaml(DEFAULT_FILE).arg("--profile").arg(profile).config();
    }
}

#[test]
fn default_election_timeouts_are_those_that_adapt() {
    let raft = setup().config().raft;
    assert_eq!(
        (raft.election_timeout_min, raft.election_timeout_max),
        zephyrfs_raft::DEFAULT_ELECTION
    );
}

#[test]
fn only_a_file_a_container_or_a_network_setting_admits_other_machines() {
    let is_for_this_machine = |setup: super::Setup| setup.load().unwrap().is_for_this_machine();
    assert!(is_for_this_machine(setup()));
    assert!(is_for_this_machine(setup().env("LOG_LEVEL", "debug")));
    assert!(!is_for_this_machine(setup().yaml("")));
    for variable in ["DATA_PATH", "BACKUP_LOCATION", "BACKUP_RECOVERY_KEY_FILE"] {
        assert!(is_for_this_machine(setup().env(variable, "/data")), "{variable}");
    }
    assert!(!is_for_this_machine(
        setup().env("COORDINATOR_IN_CONTAINER", "true")
    ));
    assert!(!is_for_this_machine(
        setup().env("DATABASE_URL", "postgres://h/d")
    ));
    assert!(!is_for_this_machine(setup().arg("--grpc-port=8080")));
}

#[test]
fn all_origins_are_allowed_only_by_choice() {
    let copied = "http:\n  # Origins of web pages that may call the REST API. \"*\" allows all, an empty list none.\n  \
                  cors_origins: [\"*\"]\n  port: 1\n";
    let loaded = setup().yaml(copied).load().unwrap();
    assert!(loaded.has_sample_origins && loaded.config.http.cors_origins.is_empty());
    assert_eq!(loaded.config.http.port, 1);
    assert!(setup().config().http.cors_origins.is_empty());
    let chosen = setup().yaml("http:\n  cors_origins: [\"*\"]\n").config();
    assert_eq!(chosen.http.cors_origins, ["*"]);
}
