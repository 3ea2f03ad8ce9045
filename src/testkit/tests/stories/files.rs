//! History, moves, streams and expiry through the SDK, in virtual time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tokio::io::{AsyncWriteExt as _, duplex};
use tokio::time::{Instant, sleep};
use zephyrfs_client::{
    ClientError, CopyOptions, EncryptionKey, Files, ListOptions, Moment, PutOptions, Report, RestoreOptions,
    StoreOptions,
};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{CHUNK, Dice, Kind, World as _};

use crate::scene::{MINUTE, Scene};

/// Longer than a request takes.
const PAUSE: Duration = Duration::from_secs(1);
/// Some sort between a folder and its name, and one is the start of another.
const NAMES: [&str; 7] = ["d/a", "d/a.b", "d/ab", "d/s-", "d/s/a", "d/s/b", "d/t/a"];

/// The length of each file, which determines its content.
type Model = BTreeMap<String, usize>;

pub(crate) async fn put(files: &Files, id: &str, length: usize) {
    files
        .put_bytes(id, vec![7; length].into(), &PutOptions::default())
        .await
        .unwrap();
}

pub(crate) async fn mark() -> Instant {
    sleep(PAUSE).await;
    let now = Instant::now();
    sleep(PAUSE).await;
    now
}

pub(crate) fn ago(moment: Instant) -> Option<Moment> {
    Some(Moment::Ago(moment.elapsed()))
}

/// Lists the sizes, with many small requests.
async fn listed(files: &Files, moment: Instant, recursive: bool) -> Result<Model, ClientError> {
    let (mut found, mut options) = (Model::new(), ListOptions::default());
    loop {
        (options.at, options.recursive) = (ago(moment), recursive);
        let page = files.list_with("d/", 3, &options).await?;
        found.extend(
            page.files
                .iter()
                .map(|file| (file.file_id.clone(), file.file_size as usize)),
        );
        found.extend(
            page.folders
                .iter()
                .map(|folder| (folder.prefix.clone(), folder.size as usize)),
        );
        let Some(last) = page.last().filter(|_| page.is_truncated) else {
            return Ok(found);
        };
        last.clone_into(&mut options.start_after);
    }
}

async fn change(files: &Files, model: &mut Model, past: &[(Instant, Model)], dice: &mut Dice) {
    let [one, other] = [(); 2].map(|()| (*NAMES.choose(dice).unwrap()).to_owned());
    let (mut copying, mut restoring) = (CopyOptions::default(), RestoreOptions::default());
    copying.overwrite = true;
    let report = match (
        dice.random_range(0..7),
        model.get(&one).copied(),
        past.choose(dice),
    ) {
        (0, Some(_), _) => {
            model.remove(&one);
            return files.delete(&one).await.unwrap();
        }
        (1 | 2, Some(length), _) => {
            model.remove(&one);
            model.insert(other.clone(), length);
            files.rename(&one, &other, &copying).await
        }
        (3, Some(length), _) => {
            model.insert(other.clone(), length);
            files.copy(&one, &other, &copying).await
        }
        (4, _, Some((moment, then))) if !then.is_empty() => {
            (restoring.at, restoring.delete) = (ago(*moment), dice.random());
            model.retain(|_, _| !restoring.delete);
            model.extend(then.clone());
            files.restore("d", &restoring).await
        }
        _ => {
            model.insert(one.clone(), dice.random_range(0..12));
            return put(files, &one, model[&one]).await;
        }
    };
    assert!(
        report.as_ref().is_ok_and(|report| report.failures.is_empty()),
        "{report:?}"
    );
}

#[test]
#[ignore = "scripts/test slow"]
fn file_with_more_versions_than_several_pages_is_read_at_any_moment() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let files = scene.world.files();
        put(&files, "d/z", 1).await;
        let mut moments = Vec::new();
        for length in 1..=130 {
            put(&files, "d/a", length).await;
            if [1, 16, 17, 49, 113, 129].contains(&length) {
                moments.push((mark().await, length));
            }
        }
        for (moment, length) in moments {
            let file = files.open("d/a", ago(moment)).await.unwrap();
            assert_eq!(file.read(.., &mut Vec::new()).await.unwrap(), length as u64);
            let folder = Model::from([("d/a".to_owned(), length), ("d/z".to_owned(), 1)]);
            assert_eq!(listed(&files, moment, true).await.unwrap(), folder);
        }
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn every_earlier_moment_matches_a_model() {
    for seed in 0..4 {
        in_virtual_time(async {
            let scene = Scene::of(3, 3, false).await;
            scene
                .post(&["policies"], json!({"prefix": "d/", "keep_deleted": "30d"}))
                .await;
            let (files, mut dice) = (scene.world.files(), Dice::seed_from_u64(seed));
            let (mut model, mut past) = (Model::new(), Vec::new());
            for _ in 0..70 {
                change(&files, &mut model, &past, &mut dice).await;
                past.push((mark().await, model.clone()));
            }
            for (step, (moment, then)) in past.into_iter().enumerate() {
                let mut level = Model::new();
                for (id, length) in &then {
                    *level
                        .entry(id.split_inclusive('/').take(2).collect())
                        .or_default() += length;
                }
                assert_eq!(
                    listed(&files, moment, true).await.unwrap(),
                    then,
                    "seed {seed}, step {step}"
                );
                assert_eq!(
                    listed(&files, moment, false).await.unwrap(),
                    level,
                    "seed {seed}, step {step}"
                );
                let id = *NAMES.choose(&mut dice).unwrap();
                match files.open(id, ago(moment)).await {
                    Err(ClientError::NotFound(_)) => {
                        assert!(!then.contains_key(id), "seed {seed}, step {step}")
                    }
                    file => {
                        let length = file.unwrap().read(.., &mut Vec::new()).await.unwrap() as usize;
                        match then.get(id) {
                            Some(expected) => assert_eq!(length, *expected),
                            // It had another name then.
                            None => assert!(then.values().any(|other| *other == length)),
                        }
                    }
                }
            }
        });
    }
}

#[test]
fn expired_history_is_an_error_but_what_is_left_can_be_undeleted() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let files = scene.world.files();
        for id in ["d/damaged", "d/deleted"] {
            put(&files, id, 1).await;
        }
        let moment = mark().await;
        put(&files, "d/damaged", 2).await;
        sleep(MINUTE * 3).await;
        put(&files, "d/damaged", 3).await;
        files.delete("d/deleted").await.unwrap();
        assert!(
            listed(&files, moment, true)
                .await
                .unwrap_err()
                .to_string()
                .contains("the earliest moment is")
        );
        let mut options = RestoreOptions::default();
        (options.within, options.overwrite) = (Some(moment.elapsed()), true);
        let report = files.restore("d", &options).await.unwrap();
        assert_eq!(
            (report.failures[0].0.as_str(), report.notices.len()),
            ("d/damaged", 1)
        );
        assert_eq!(
            Vec::from_iter(listed(&files, mark().await, true).await.unwrap().into_values()),
            [3, 1]
        );
    });
}

#[test]
fn expired_file_can_be_restored_and_a_new_expiry_spares_older_files() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let files = scene.world.files();
        put(&files, "d/old", 1).await;
        for (dry_run, field) in [(true, "effect"), (false, "consequence")] {
            let answer = scene
                .post(
                    &["policies"],
                    json!({"prefix": "/d/", "expire_after": "2m", "dry_run": dry_run}),
                )
                .await;
            assert_eq!(answer[field]["expiring_current_files"], 1, "{answer}");
        }
        put(&files, "d/new", 2).await;
        for _ in 0..2 {
            for (seconds, count) in [(110, 2), (20, 1)] {
                sleep(Duration::from_secs(seconds)).await;
                assert_eq!(files.list("d/", 9).await.unwrap().files.len(), count);
            }
            files.restore("d", &RestoreOptions::default()).await.unwrap();
        }
        assert_eq!(files.get_bytes("d/new").await.unwrap(), [7, 7]);
    });
}

fn small_chunks() -> StoreOptions {
    let mut options = StoreOptions::default();
    options.chunk_size = Some(CHUNK as u64);
    options
}

#[test]
#[ignore = "scripts/test slow"]
fn slow_stream_outlasts_the_upload_timeout_and_a_node_and_any_range_can_be_read() {
    stream_slowly(Vec::new());
}

#[test]
#[ignore = "scripts/test slow"]
fn encrypted_stream_is_healed_and_any_range_can_be_read() {
    stream_slowly(vec![EncryptionKey::generate().unwrap().parse().unwrap()]);
}

fn stream_slowly(keys: Vec<EncryptionKey>) {
    in_virtual_time(async {
        let mut scene = Scene::of(4, 2, false).await;
        // The client must replace the lost copies itself.
        scene.post(&["repair", "pause"], json!({})).await;
        let content: Vec<u8> = (0..CHUNK * 20 + 5).map(|_| scene.dice.random()).collect();
        let (files, mut options, (mut writer, reader)) = (
            scene.world.files().with_encryption(keys),
            small_chunks(),
            duplex(CHUNK),
        );
        options.metadata.insert("camera".into(), "7".into());
        let writing = async {
            writer.write_all(&content).await.unwrap();
            sleep(MINUTE).await;
            scene.suffer(Kind::DeadNode, scene.holder(), 5).await;
            assert!(files.list("", 9).await.unwrap().files.is_empty());
            drop(writer);
        };
        let report = tokio::join!(files.put_stream("s", reader, &options), writing)
            .0
            .unwrap();
        assert!(
            report.failures.is_empty() && report.sent > 2 * content.len() as u64,
            "{report:?}"
        );
        assert_eq!(scene.get(&["uploads"]).await["items"], json!([]));
        let file = files.open("s", None).await.unwrap();
        assert_eq!(file.record().metadata["camera"], "7");
        for (start, end) in [
            (0, 0),
            (0, 1),
            (5, 5),
            (CHUNK, 2 * CHUNK),
            (CHUNK - 1, 3 * CHUNK + 1),
            (0, usize::MAX),
            (20 * CHUNK + 4, 99 * CHUNK),
            (50 * CHUNK, 99 * CHUNK),
        ] {
            let mut read = Vec::new();
            file.read(start as u64..end as u64, &mut read).await.unwrap();
            assert!(
                read.iter().eq(content.iter().take(end).skip(start)),
                "{start}..{end}"
            );
        }
    });
}

#[test]
fn endless_stream_stops_at_its_quota_and_leaves_nothing() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        scene
            .post(&["policies"], json!({"prefix": "", "quota": 20 * CHUNK}))
            .await;
        let report = scene
            .world
            .files()
            .put_stream("s", tokio::io::repeat(1), &small_chunks())
            .await
            .unwrap();
        assert!(report.failures[0].1.to_string().contains("quota"));
        for list in ["uploads", "files"] {
            assert_eq!(scene.get(&[list]).await["items"], json!([]));
        }
    });
}

#[test]
fn equal_concurrent_uploads_all_succeed() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let results = join_all((0..32).map(|_| scene.world.put("f".into(), "equal".into(), 2))).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(scene.get(&["uploads"]).await["items"], json!([]));
    });
}

#[test]
fn parts_of_an_interrupted_stream_are_aborted_together() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let (files, (mut writer, reader)) = (scene.world.files(), duplex(CHUNK * 20));
        writer.write_all(&vec![1; CHUNK * 14]).await.unwrap();
        assert!(
            tokio::time::timeout(PAUSE * 5, files.put_stream("st", reader, &small_chunks()))
                .await
                .is_err()
        );
        assert_eq!(files.abort_uploads("s").await.unwrap(), 0);
        assert!(files.abort_uploads("st").await.unwrap() > 0);
        assert_eq!(scene.get(&["uploads"]).await["items"], json!([]));
    });
}

#[test]
fn restore_asks_before_it_deletes_most_of_a_folder() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let files = scene.world.files().with_confirmation(|_, _, _| false);
        put(&files, "d/old", 1).await;
        let moment = mark().await;
        put(&files, "d/a", 1).await;
        put(&files, "d/b", 1).await;
        let mut options = RestoreOptions::default();
        (options.at, options.delete) = (ago(moment), true);
        assert!(matches!(
            files.restore("d", &options).await,
            Err(ClientError::Refused(_))
        ));
        assert!(files.exists("d/a").await.unwrap());
    });
}

/// Runs a call as a dry run and then for real. Both must have this many changes and failures.
async fn assert_foreseen(expected: (usize, usize), call: impl AsyncFn(bool) -> Result<Report, ClientError>) {
    for dry_run in [true, false] {
        let report = call(dry_run).await.unwrap();
        assert_eq!(
            (report.changes.len(), report.failures.len()),
            expected,
            "{dry_run}: {report:?}"
        );
    }
}

#[test]
fn dry_runs_foresee_the_refusals_of_policies() {
    in_virtual_time(async {
        let scene = Scene::of(3, 3, false).await;
        let files = &scene.world.files();
        scene
            .post(&["policies"], json!({"prefix": "q/", "quota": 25}))
            .await;
        scene
            .post(&["policies"], json!({"prefix": "e/", "encryption": "required"}))
            .await;
        sleep(MINUTE).await;
        for id in ["d/a", "d/b", "d/c"] {
            put(files, id, 10).await;
        }
        let copying = |dry_run| {
            let mut options = CopyOptions::default();
            (options.recursive, options.dry_run) = (true, dry_run);
            options
        };
        assert_foreseen((2, 1), async |dry| files.copy("d", "q/d", &copying(dry)).await).await;
        assert_foreseen((0, 3), async |dry| files.copy("d", "e/d", &copying(dry)).await).await;
        let before = mark().await;
        assert_foreseen((2, 0), async |dry| {
            files.rename("q/d", "q/moved", &copying(dry)).await
        })
        .await;
        for (delete, expected) in [(false, (0, 2)), (true, (4, 0))] {
            assert_foreseen(expected, async |dry| {
                let mut options = RestoreOptions::default();
                (options.at, options.delete, options.dry_run) = (ago(before), delete, dry);
                files.restore("q", &options).await
            })
            .await;
        }
        assert_foreseen((0, 1), async |dry| {
            let mut options = StoreOptions::default();
            options.dry_run = dry;
            files.put_stream("e/plain", &b"text"[..], &options).await
        })
        .await;
    });
}

#[test]
fn dry_run_of_a_restore_finds_unreadable_chunks() {
    in_virtual_time(async {
        let mut scene = Scene::of(2, 1, false).await;
        let files = &scene.world.files();
        scene
            .post(&["policies"], json!({"prefix": "f*", "keep_deleted": "1d"}))
            .await;
        scene.put("f", 1).await;
        files.delete("f").await.unwrap();
        scene.suffer(Kind::DeadNode, scene.holder(), 2).await;
        assert_foreseen((0, 1), async |dry| {
            let mut options = RestoreOptions::default();
            options.dry_run = dry;
            files.restore("f", &options).await
        })
        .await;
    });
}
