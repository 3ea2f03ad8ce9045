//! The nodes that an assembly asks, with a stopped clock.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use zephyrfs_coding::{Shard, encode};

use super::{Assembly, BoundedBody, READER_DELAY, ShardOffer, assemble};

const SLICES: usize = 32;

/// A node that sends each slice of its shard after a pause.
#[derive(Clone, Copy)]
struct Sender {
    /// Milliseconds before each slice, by its number.
    pause: fn(usize) -> u64,
    distance: u8,
    expected: Option<Duration>,
    is_false: bool,
}

const QUICK: Sender = Sender {
    pause: |_| 10,
    distance: 1,
    expected: None,
    is_false: false,
};

const SLOW: Sender = Sender {
    pause: |_| 1_000,
    ..QUICK
};

/// Reads a chunk. Returns the result, and the number of nodes that were asked.
async fn read(data: u8, senders: &[Sender]) -> (Assembly<Infallible>, usize) {
    let content: Vec<_> = (0..50_000_u32).map(|number| (number % 251) as u8).collect();
    let offer = |(sender, index): (&Sender, u8)| ShardOffer {
        shard: Shard::new(data, index).unwrap(),
        distance: sender.distance,
        expected: sender.expected,
    };
    let offers: Vec<_> = senders.iter().zip(0..).map(offer).collect();
    let asked = AtomicUsize::new(0);
    let open = |at: usize, mut body: BoundedBody| {
        asked.fetch_add(1, Ordering::Relaxed);
        let sender = senders[at];
        let mut bytes = encode(&content, offers[at].shard).unwrap();
        bytes[at * 2] ^= u8::from(sender.is_false);
        std::future::ready(Ok::<_, Infallible>(async move {
            for (number, slice) in bytes.chunks(bytes.len() / SLICES).enumerate() {
                sleep(Duration::from_millis((sender.pause)(number))).await;
                body.add(slice);
            }
            Ok(body.finish())
        }))
    };
    let chunk = (blake3::hash(&content), content.len() as u64);
    let assembly = assemble(chunk, &offers, READER_DELAY, open).await.unwrap();
    assert_eq!(assembly.content.as_ref(), Some(&content));
    (assembly, asked.into_inner())
}

#[tokio::test(start_paused = true)]
async fn similar_nodes_are_not_replaced_however_slow_they_are() {
    let half_as_quick = Sender {
        pause: |_| 20,
        ..QUICK
    };
    assert_eq!(read(4, &[SLOW; 6]).await.1, 4);
    assert_eq!(read(4, &[half_as_quick, QUICK, QUICK, QUICK, QUICK]).await.1, 4);
}

#[tokio::test(start_paused = true)]
async fn node_is_left_whenever_it_becomes_slow() {
    let halfway = Sender {
        pause: |slice| if slice < 16 { 10 } else { 1_000 },
        ..QUICK
    };
    let near_the_end = Sender {
        pause: |slice| if slice < 31 { 10 } else { 20_000 },
        ..QUICK
    };
    for slow in [SLOW, halfway, near_the_end] {
        for data in [2, 4, 6] {
            let senders = [vec![slow], vec![QUICK; usize::from(data) + 1]].concat();
            let (assembly, asked) = read(data, &senders).await;
            assert_eq!((assembly.overtaken, asked), (vec![0], usize::from(data) + 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_slow_nodes_are_both_left() {
    let (assembly, _) = read(4, &[SLOW, QUICK, SLOW, QUICK, QUICK, QUICK]).await;
    assert_eq!(assembly.overtaken, [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn node_that_is_known_to_be_slower_still_is_no_replacement() {
    let slower = Sender {
        expected: Some(Duration::from_secs(60)),
        ..SLOW
    };
    let tenth = Sender {
        pause: |_| 100,
        ..QUICK
    };
    assert_eq!(read(2, &[tenth, QUICK, slower]).await.1, 2);
}

#[tokio::test(start_paused = true)]
async fn far_node_need_not_keep_up_with_a_neighbour_but_must_not_take_long() {
    let neighbour = Sender {
        pause: |_| 0,
        distance: 0,
        ..QUICK
    };
    assert_eq!(read(2, &[neighbour, QUICK, QUICK]).await.1, 2);
    assert_eq!(read(2, &[neighbour, SLOW, QUICK]).await.0.overtaken, [1]);
}

#[tokio::test(start_paused = true)]
async fn all_false_shards_are_found_among_just_enough_true_ones() {
    let forger = Sender {
        is_false: true,
        ..QUICK
    };
    let (mut assembly, _) = read(6, &[vec![forger; 4], vec![QUICK; 6]].concat()).await;
    assembly.refuted.sort_unstable();
    assert_eq!(assembly.refuted, [0, 1, 2, 3]);
}
