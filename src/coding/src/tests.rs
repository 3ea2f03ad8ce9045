//! The format, and recovery from any shards.

use itertools::Itertools as _;

use crate::{
    Fingerprinter, Piece, Shard, are_consistent, encode, false_pieces, recover, recover_after, strength,
};

fn content(size: usize) -> Vec<u8> {
    let mut content = vec![0; size];
    blake3::Hasher::new().finalize_xof().fill(&mut content);
    content
}

fn pieces(content: &[u8], data: u8, indexes: impl IntoIterator<Item = u8>) -> Vec<Piece> {
    let piece = |index| {
        let shard = Shard::new(data, index).unwrap();
        let bytes = encode(content, shard).unwrap();
        Piece { shard, bytes }
    };
    indexes.into_iter().map(piece).collect()
}

fn recovered(pieces: &[Piece], content: &[u8]) -> Option<Vec<u8>> {
    recover(pieces, blake3::hash(content), content.len() as u64).unwrap()
}

fn fingerprints(pieces: &[Piece], seed: &[u8], part: usize) -> Vec<Piece> {
    let of = |piece: &Piece| {
        let mut fingerprinter = Fingerprinter::new(seed);
        piece
            .bytes
            .chunks(part)
            .for_each(|part| fingerprinter.update(part));
        Piece {
            shard: piece.shard,
            bytes: fingerprinter.finish(),
        }
    };
    pieces.iter().map(of).collect()
}

/// These bytes are on the disks of nodes. If this fails after an update of the library, the update cannot be used.
#[test]
fn bytes_of_shards_never_change() {
    let digests = [2, 3, 4, 5, 6].map(|data| {
        let mut hasher = blake3::Hasher::new();
        for size in [1_000, 1_000_003] {
            for piece in pieces(&content(size), data, 0..data + 8) {
                hasher.update(&piece.bytes);
            }
        }
        hasher.finalize().to_hex()[..32].to_owned()
    });
    assert_eq!(
        digests,
        [
            "a3b0fff626a5d707d6aaed256fb64510",
            "fdc81325599e8869ec6eb4d3c244b8e2",
            "ec5e6846e07f5acca8f32bc8d0641bc5",
            "86ab6607c1c65feb4142d96855657850",
            "c19a2bf9771af8ebf05a0c1936a9db5b"
        ]
    );
}

/// Nodes of different releases must compute the same answers.
#[test]
fn fingerprints_never_change_and_ignore_the_size_of_parts() {
    let pieces = pieces(&content(100_000), 4, [5]);
    let whole = fingerprints(&pieces, b"seed", usize::MAX);
    assert_eq!(whole, fingerprints(&pieces, b"seed", 192));
    assert_eq!(
        &blake3::hash(&whole[0].bytes).to_hex()[..32],
        "fc8ec92a2bba932f9a02cabb505df9f7"
    );
}

#[test]
fn data_shards_are_slices_of_the_padded_chunk() {
    let content = content(1_000);
    let joined = pieces(&content, 4, 0..4)
        .into_iter()
        .map(|piece| piece.bytes)
        .concat();
    assert_eq!(joined, [content, vec![0; 24]].concat());
}

#[test]
fn any_set_of_enough_shards_restores_the_chunk() {
    for (data, size) in [(2, 1), (3, 191), (4, 256), (4, 600_001), (6, 5_000)] {
        let content = content(size);
        let all = pieces(&content, data, (0..data + 2).chain([data + 7]));
        for set in all.iter().cloned().combinations(data.into()) {
            assert_eq!(
                recovered(&set, &content).as_ref(),
                Some(&content),
                "{data}, {size}"
            );
            assert_eq!(recovered(&set[1..], &content), None);
        }
    }
}

#[test]
fn false_shards_are_passed_over_and_identified() {
    let content = content(10_000);
    for wrong in (0..6).combinations(2) {
        let mut all = pieces(&content, 4, 0..6);
        all[wrong[0]].bytes[100] ^= 1;
        all[wrong[1]].bytes.pop();
        assert_eq!(recovered(&all, &content).as_ref(), Some(&content));
        assert_eq!(false_pieces(&content, &all).unwrap(), wrong);
    }
    let mut all = pieces(&content, 4, 0..6);
    all[..3].iter_mut().for_each(|piece| piece.bytes[0] ^= 1);
    assert_eq!(recovered(&all, &content), None);
}

#[test]
fn any_number_of_false_shards_is_identified_while_enough_true_ones_exist() {
    let content = content(50_000);
    for (data, total, wrong) in [(6, 10, 4), (4, 10, 5), (2, 10, 8)] {
        let mut all = pieces(&content, data, 0..total);
        for (number, piece) in all[..wrong].iter_mut().enumerate() {
            piece.bytes[number * 2] ^= 1;
        }
        assert_eq!(
            recovered(&all, &content).as_ref(),
            Some(&content),
            "{data} {wrong}"
        );
        assert_eq!(false_pieces(&content, &all).unwrap(), Vec::from_iter(0..wrong));
    }
}

#[test]
fn false_shards_that_agree_with_each_other_do_not_hide_the_true_ones() {
    let content = content(5_000);
    let forged: Vec<_> = content.iter().map(|byte| !byte).collect();
    let all = [pieces(&forged, 4, 0..7), pieces(&content, 4, [0, 1, 7, 8])].concat();
    assert_eq!(recovered(&all, &content), Some(content));
}

#[test]
fn search_that_continues_tries_only_sets_with_a_new_piece() {
    let content = content(5_000);
    let mut all = pieces(&content, 2, 0..3);
    all[2].bytes[0] ^= 1;
    let after = |tried| recover_after(&all, tried, blake3::hash(&content), 5_000).unwrap();
    assert_eq!(after(1).as_ref(), Some(&content));
    assert_eq!(after(2), None);
}

#[test]
fn false_padding_yields_the_chunk_but_is_identified() {
    let content = content(1_000);
    let mut all = pieces(&content, 4, 0..4);
    all[3].bytes[255] = 1;
    assert_eq!(recovered(&all, &content).as_ref(), Some(&content));
    assert_eq!(false_pieces(&content, &all).unwrap(), [3]);
}

#[test]
fn repeated_shards_and_other_layouts_do_not_help_or_harm() {
    let content = content(3_000);
    let mut all = pieces(&content, 4, [0, 1, 1, 5]);
    assert_eq!(recovered(&all, &content), None);
    all.extend(pieces(&content, 2, [9, 3]));
    assert_eq!(recovered(&all, &content), Some(content));
}

#[test]
fn fingerprints_reveal_one_wrong_bit_in_any_shard() {
    let all = pieces(&content(300_000), 4, [0, 2, 3, 4, 9]);
    assert!(are_consistent(&fingerprints(&all, b"a", 4_096)).unwrap());
    for (position, offset) in (0..5).cartesian_product([0, 40_000, 75_007]) {
        let mut changed = all.clone();
        changed[position].bytes[offset] ^= 4;
        assert!(!are_consistent(&fingerprints(&changed, b"b", 4_096)).unwrap());
    }
    let mut stale = fingerprints(&all, b"c", 4_096);
    stale[1] = fingerprints(&all, b"a", 4_096).remove(1);
    assert!(!are_consistent(&stale).unwrap());
}

#[test]
fn strength_counts_each_shard_once() {
    let of = |names: &str| strength(names.split(' ').map(|name| name.parse().ok()));
    assert_eq!(of("whole whole whole"), 3);
    assert_eq!(of("4-0 4-1 4-2 4-3 4-4 4-5"), 3);
    assert_eq!(of("4-0 4-1 4-2 4-2 4-2"), 0);
    assert_eq!(of("whole 2-0 4-0 2-1 4-1"), 2);
}

#[test]
fn shard_has_one_name() {
    assert!(Shard::all().all(|shard| shard.to_string().parse() == Ok(shard)));
    for name in [
        "", "4", "1-0", "7-0", "4-12", "04-1", "+4-1", "4-1-1", "4-300", "255-1",
    ] {
        assert!(name.parse::<Shard>().is_err(), "{name}");
    }
}
