//! A node that claims copies that it lacks, and a client with a prefix, send random requests for two hours. That is many times the delays of
//! repair, trimming and garbage collection.

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tokio::time::sleep;
use zephyrfs_testkit::dishonest::{Dishonest, FILES, PREFIX};
use zephyrfs_testkit::simulation::in_virtual_time;
use zephyrfs_testkit::story::{CHUNK, Dice, Kind, World as _, hash};

use crate::scene::{MINUTE, Scene};

const NODES: usize = 4;
const LIAR: &str = "n4";
const LIMITED: &str = "limited";
const STEPS: usize = 480;

#[test]
fn random_stories_with_dishonest_senders_harm_no_file_of_others() {
    let count = std::env::var("SIMULATION_SEEDS").map_or(2, |count| count.parse().unwrap());
    for seed in 0..count {
        in_virtual_time(play(seed));
    }
}

async fn play(seed: u64) {
    let factor = 2 + (seed % 2) as usize;
    let mut scene = Scene::of(NODES, factor as u32, false).await;
    scene.suffer(Kind::FalseClaims, 0, 1).await;
    let (mut world, dice) = (scene.world, &mut Dice::seed_from_u64(seed));
    world.protect(LIMITED, PREFIX).await;
    sleep(MINUTE).await;

    let contents: Vec<Vec<u8>> = (0..6)
        .map(|_| (0..CHUNK).map(|_| dice.random()).collect())
        .collect();
    let chunks = contents.iter().map(|content| (hash(content), CHUNK)).collect();
    let mut dishonest = Dishonest::new(chunks, [LIAR, LIAR, "n0", "n1"].map(str::to_owned).into());
    let (mut stored, mut accepted) = (0, 0);
    for step in 0..STEPS {
        // Two at the start, before a node could take their ids; the others after the senders have named their chunks.
        while stored < 2 + step / 100 {
            let put = world.put(
                format!("honest/{stored}"),
                contents[stored].clone().into(),
                factor,
            );
            assert_eq!(put.await, Ok(()), "seed {seed}, step {step}");
            stored += 1;
        }
        let (method, path, body) = dishonest.request(dice);
        let (status, response) = world
            .send([LIAR, LIMITED].choose(dice).unwrap(), method, &path, &body)
            .await;
        assert_ne!(status, 500, "seed {seed}: {path} {body}");
        accepted += usize::from(status < 300);
        dishonest.learn(&body, &response);
        sleep(MINUTE / 4).await;

        let truth = world.truth();
        for (number, content) in contents[..stored].iter().enumerate() {
            let holders = truth[..NODES]
                .iter()
                .filter(|node| node.chunks.contains(&hash(content)));
            // The dishonest node can waste the copy that it is given, but no other one.
            assert!(
                holders.count() >= factor - 1,
                "seed {seed}, step {step}: file {number} has lost copies"
            );
            if step % 20 == 19 {
                let read = world.get(format!("honest/{number}")).await;
                assert_eq!(read.as_ref(), Ok(content), "seed {seed}, step {step}");
            }
        }
    }
    assert!(
        accepted > STEPS / 8,
        "seed {seed}: only {accepted} requests were accepted"
    );
    for (file, content) in FILES
        .into_iter()
        .flat_map(|file| contents.iter().map(move |content| (file, content)))
    {
        let ticket = json!({"operation": "read", "file_id": file, "chunks": [{"chunk_id": hash(content), "node_id": "n0"}]});
        let (status, response) = world.send(LIMITED, "POST", "/tickets", &ticket).await;
        assert_eq!(status, 403, "seed {seed}: {ticket} {response}");
    }
}
