//! The pace of conversions, and their share of the monthly traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{CHUNK, Fill, Kind, LARGE_CHUNK, Owner, Plan, World as _};

use crate::scene::{MINUTE, Scene};

/// Numbers of chunks by the forms that the disks have of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Forms {
    whole: usize,
    mixed: usize,
    coded: usize,
}

async fn with_owners(owners: &[Owner]) -> Scene {
    // Only the owners limit the space of such a network. The stories fill it themselves.
    let fill = Fill {
        percent: 0,
        data_shards: 1,
        owners: owners.to_vec(),
    };
    let plan = Plan {
        fill: Some(fill),
        ..Scene::plan(7, 1, 3)
    };
    let mut scene = Scene::from_plan(&plan).await;
    scene.world.set_owners(owners).await;
    sleep(MINUTE).await;
    scene
}

fn forms(scene: &Scene) -> Forms {
    let nodes = scene.world.truth();
    let whole: BTreeSet<_> = nodes.iter().flat_map(|node| &node.chunks).collect();
    let coded: BTreeSet<_> = nodes.iter().flat_map(|node| node.shards.keys()).collect();
    let mixed = whole.intersection(&coded).count();
    Forms {
        whole: whole.len() - mixed,
        mixed,
        coded: coded.len() - mixed,
    }
}

/// Waits for a state of the disks. Returns the highest number of chunks that were being converted meanwhile.
async fn until(scene: &Scene, limit: Duration, is_reached: impl Fn(Forms) -> bool) -> usize {
    let began = Instant::now();
    let mut most_mixed = 0;
    loop {
        let forms = forms(scene);
        most_mixed = most_mixed.max(forms.mixed);
        if is_reached(forms) {
            return most_mixed;
        }
        assert!(
            began.elapsed() < limit,
            "{forms:?}: {}",
            scene.get(&["repair"]).await
        );
        sleep(Duration::from_secs(5)).await;
    }
}

async fn set_policy(scene: &Scene, data_shards: u8, is_dry_run: bool) -> Value {
    let change = json!({"prefix": "", "data_shards": data_shards, "dry_run": is_dry_run});
    scene.post(&["policies"], change).await
}

/// Returns the count of a problem in the status.
async fn problem(scene: &Scene, kind: &str) -> Option<u64> {
    let status = scene.get(&["repair"]).await;
    let mut problems = status["problems"].as_array().unwrap().iter();
    problems.find(|problem| problem["kind"] == kind)?["count"].as_u64()
}

async fn why(scene: &Scene, file: &str) -> String {
    scene.get(&["why", "file", file]).await["summary"].to_string()
}

#[test]
fn few_chunks_are_converted_at_once_in_both_directions_while_leaders_change() {
    const CHUNKS: usize = 240;
    in_virtual_time(async {
        let mut scene = Scene::of(6, 3, false).await;
        scene.put("file", CHUNKS).await;
        sleep(MINUTE * 4).await;
        for data_shards in [4, 1] {
            let done = |forms: Forms| if data_shards > 1 { forms.coded } else { forms.whole };
            set_policy(&scene, data_shards, false).await;
            for goal in [1, CHUNKS / 2, CHUNKS] {
                let most_mixed = until(&scene, MINUTE * 5, |forms| done(forms) >= goal).await;
                assert!(most_mixed <= 64, "{most_mixed} with {data_shards} data shards");
                scene.suffer(Kind::LeaderChange, 0, 0).await;
            }
        }
    });
}

#[test]
fn conversion_leaves_traffic_for_uploads_as_the_dry_run_says_and_goes_on_next_month() {
    const FILES: usize = 100;
    in_virtual_time(async {
        let owner = Owner {
            monthly_traffic: Some(4_000_000),
            ..Owner::default()
        };
        let mut scene = with_owners(&[owner]).await;
        for file in 0..FILES {
            let content = (0..LARGE_CHUNK).map(|_| scene.dice.random()).collect();
            scene.world.put(format!("f{file}"), content, 3).await.unwrap();
        }
        sleep(MINUTE * 3).await;
        let notes = set_policy(&scene, 4, true).await["notes"].to_string();
        let (_, rest) = notes.split_once("to convert about ").expect(&notes);
        let promised: usize = rest.split(' ').next().unwrap().parse().unwrap();

        set_policy(&scene, 4, false).await;
        sleep(MINUTE * 7).await;
        let reached = forms(&scene);
        assert_eq!(reached.mixed, 0, "{reached:?}");
        // The headers of requests weigh more beside these chunks than beside real ones.
        assert!(
            (promised / 2..=promised * 5 / 4).contains(&reached.coded),
            "{promised}: {reached:?}"
        );
        assert!(reached.coded > 0 && reached.whole > 0, "{reached:?}");
        let waiting = problem(&scene, "conversions_await_traffic").await;
        assert_eq!(waiting, Some(reached.whole as u64));
        assert_eq!(problem(&scene, "nodes_in_reserve").await, None);
        let mut explained = 0;
        for file in 0..FILES {
            explained += usize::from(why(&scene, &format!("f{file}")).await.contains("monthly traffic"));
        }
        assert_eq!(explained, reached.whole);
        scene.put("letter", 1).await;

        until(&scene, MINUTE * 90, |forms| forms.coded == FILES + 1).await;
        sleep(MINUTE).await;
        assert_eq!(problem(&scene, "conversions_await_traffic").await, None);
    });
}

#[test]
fn conversion_waits_for_a_sleeping_holder_says_so_and_saves_what_the_dry_run_says() {
    const CHUNKS: usize = 24;
    in_virtual_time(async {
        let mut owners = [Owner::default(); 7];
        owners[0].sleeps = true;
        let mut scene = with_owners(&owners).await;
        scene.put("file", CHUNKS).await;
        sleep(MINUTE * 4).await;
        let on_sleeper = scene.world.truth()[0].chunks.len();
        assert!(on_sleeper > 0);
        scene.suffer(Kind::Crash, 0, 2).await;

        let answer = set_policy(&scene, 4, true).await;
        let note = format!("may sleep: {on_sleeper}.");
        assert!(answer["notes"].to_string().contains(&note), "{answer}");
        assert_eq!(answer["effect"]["bytes_saved"], CHUNKS * CHUNK * 3 / 2);
        set_policy(&scene, 4, false).await;
        until(&scene, MINUTE * 3, |forms| forms.coded == CHUNKS - on_sleeper).await;
        let waiting = problem(&scene, "conversions_await_sleepers").await;
        assert_eq!(waiting, Some(on_sleeper as u64));
        let summary = why(&scene, "file").await;
        assert!(summary.contains("n0 has a copy and is asleep"), "{summary}");

        scene.world.end(Kind::Crash, 0).await;
        until(&scene, MINUTE * 20, |forms| forms.coded == CHUNKS).await;
        assert_eq!(problem(&scene, "conversions_await_sleepers").await, None);
    });
}

#[test]
fn space_that_a_conversion_frees_takes_an_upload_at_once() {
    const CHUNKS: usize = 70;
    in_virtual_time(async {
        // The whole copies fill 60 %.
        let owner = Owner {
            max_size: Some(50 * LARGE_CHUNK as u64),
            ..Owner::default()
        };
        let mut scene = with_owners(&[owner]).await;
        let put = async |scene: &mut Scene, id: String| {
            let content = (0..LARGE_CHUNK).map(|_| scene.dice.random()).collect();
            scene.world.put(id, content, 3).await.unwrap();
        };
        for file in 0..CHUNKS {
            put(&mut scene, format!("old{file}")).await;
        }
        sleep(MINUTE * 4).await;
        set_policy(&scene, 4, false).await;
        until(&scene, MINUTE * 15, |forms| forms.coded == CHUNKS).await;
        sleep(MINUTE).await;
        // The shards fill 30 %, and these files another 50 %.
        for file in 0..58 {
            put(&mut scene, format!("new{file}")).await;
        }
    });
}
