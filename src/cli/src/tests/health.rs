//! Commands about the health of data, and the controls of repair.

use serde_json::{Value, json};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::run_against;

fn server(bodies: &[Value]) -> FakeServer {
    FakeServer::start(bodies.iter().map(|body| Reaction::reply(200, body.to_string())))
}

#[test]
fn fsck_reads_all_pages_and_fails_for_unreadable_files() {
    for (health, code) in [
        ("degraded", 0),
        ("unconfirmed", 0),
        ("unavailable", 2),
        ("lost", 2),
    ] {
        let server = server(&[
            json!({"items": [{"file_id": "p/a", "health": "healthy"}], "next_page_token": "61"}),
            json!({"items": [{"file_id": "p/b", "health": health}]}),
            json!({"items": []}),
        ]);
        let output = run_against(&server, "table", "fsck p --unhealthy");
        assert_eq!(output.code, code, "{output:?}");
        let shown = ["p/a", "p/b", "Files checked: 2"].map(|text| output.results.contains(text));
        assert_eq!(shown, [false, true, true]);
        assert_eq!(
            server.lines()[1],
            "GET /api/v1/fsck?limit=1000&prefix=p&unhealthy=true&page_token=61"
        );
    }
}

#[test]
fn fsck_of_a_prefix_without_files_fails() {
    for (command, code) in [("fsck fotos", 3), ("fsck", 0)] {
        let output = run_against(
            &server(&[json!({"items": []}), json!({"items": []})]),
            "table",
            command,
        );
        assert_eq!(output.code, code, "{output:?}");
    }
}

#[test]
fn fsck_tells_lost_versions_from_current_files() {
    for (command, code) in [("fsck", 2), ("fsck --current", 0)] {
        let server = server(&[
            json!({"items": [{"file_id": "a", "health": "healthy"}]}),
            json!({"items": [], "omitted": 2, "next_page_token": "61.62"}),
            json!({"items": [{"file_id": "a", "health": "lost", "version": "c0"}], "omitted": 0}),
        ]);
        let output = run_against(&server, "table", command);
        assert_eq!(output.code, code, "{output:?}");
        assert!(
            output.results.contains("Files checked: 1, 1 healthy"),
            "{output:?}"
        );
        let has_versions = output
            .results
            .contains("Earlier versions checked: 3, 2 healthy, 1 lost");
        assert_eq!(has_versions, code == 2, "{output:?}");
    }
}

#[test]
fn ok_to_stop_succeeds_only_for_a_clear_yes() {
    for (body, code, text) in [
        (json!({"ok": true, "message": "fine"}), 0, "fine"),
        (json!({"ok": false, "files": ["photo"]}), 2, "- photo"),
        (json!({}), 2, "ended early"),
    ] {
        let server = server(&[body]);
        let output = run_against(&server, "table", "node ok-to-stop a b --zone z");
        assert!(output.code == code && output.results.contains(text), "{output:?}");
        assert_eq!(
            server.lines(),
            ["GET /api/v1/ok-to-stop?node_ids=a&node_ids=b&zone=z"]
        );
    }
}

#[test]
fn unregistering_a_node_gives_data_up_only_with_force() {
    const CHECK: &str = "GET /api/v1/ok-to-stop?node_ids=a";
    const CHANGE: &str = "POST /api/v1/nodes/a/unregister";
    for (flag, ok, code, lines) in [
        ("", true, 0, &[CHECK, CHANGE][..]),
        ("", false, 2, &[CHECK]),
        (" --force", false, 0, &[CHANGE]),
    ] {
        let server = server(&[json!({"ok": ok, "success": true})]);
        let output = run_against(&server, "table", &format!("node unregister a{flag}"));
        assert_eq!(output.code, code, "{output:?}");
        assert_eq!(server.lines(), lines);
    }
}

#[test]
fn status_shows_problems_and_never_assumes_health() {
    let lost = json!({"problems": [{"severity": "critical", "summary": "Lost"}]});
    for (repair, text) in [(lost, "CRITICAL  Lost"), (json!({}), "not known")] {
        let cluster = json!({"cluster_id": "c", "engine": "raft", "members": []});
        let output = run_against(&server(&[cluster, json!({}), repair]), "table", "status");
        assert!(
            output.table().contains(text) && !output.table().contains("healthy"),
            "{output:?}"
        );
    }
}

#[test]
fn controls_and_approval_send_their_values() {
    for (line, path, body) in [
        ("repair pause", "repair/pause", "{}"),
        ("repair resume", "repair/resume", "{}"),
        (
            "repair throttle 1KiB/s",
            "repair/throttle",
            r#"{"bytes_per_second":1024}"#,
        ),
        (
            "repair throttle off",
            "repair/throttle",
            r#"{"bytes_per_second":0}"#,
        ),
        (
            "deletions approve --as-of 7 --yes",
            "deletions/approve?as_of=7",
            "{}",
        ),
        (
            "deletions approve --include-kept --yes",
            "deletions/approve?include_kept=true",
            "{}",
        ),
    ] {
        let server = server(&[json!({"success": true})]);
        run_against(&server, "table", line).table();
        assert_eq!(server.lines(), [format!("POST /api/v1/{path}")]);
        assert_eq!(server.received()[0].body, body);
    }
}

#[test]
fn approval_with_nothing_at_stake_covers_only_what_was_counted() {
    let status = json!({"waiting": {"chunks": 0, "bytes": 0}, "kept": {"chunks": 5, "bytes": 9}, "as_of": 7});
    let server = server(&[status, json!({"success": true})]);
    run_against(&server, "table", "deletions approve").table();
    assert_eq!(server.lines()[1], "POST /api/v1/deletions/approve?as_of=7");
}

#[test]
fn drain_without_copies_shows_its_obstacle() {
    let held = || json!({"copies_left": 0, "drained": false, "obstacle": "unknown chunks"});
    let shown = run_against(&server(&[held()]), "table", "node drain-status n");
    assert!(shown.table().contains("no: unknown chunks"), "{shown:?}");
    let server = server(&[json!({"success": true}), held(), held(), json!({"drained": true})]);
    let waited = run_against(&server, "table", "node drain n --wait --interval 100ms");
    assert_eq!(waited.messages.matches("unknown chunks").count(), 1);
    assert_eq!(server.lines().len(), 4);
}
