use std::ops::Range;

use super::{Challenge, Mismatch, ProofCheck, ProvenRange, TreeBuilder};

const LEAF: u64 = 16 << 10;

fn content(size: u64) -> Vec<u8> {
    let mut content = vec![0; size as usize];
    blake3::Hasher::new().finalize_xof().fill(&mut content);
    content
}

/// Returns the range around some bytes, and the body that a node sends for it.
fn respond(content: &[u8], bytes: Range<u64>) -> (ProvenRange, Vec<u8>) {
    let range = ProvenRange::around(bytes, content.len() as u64).unwrap();
    let mut builder = TreeBuilder::new(content.len() as u64);
    content.chunks(50_000).for_each(|part| builder.update(part));
    let proof = builder.finish().proof(&range).unwrap();
    let leaves = &content[range.bytes().start as usize..range.bytes().end as usize];
    (range, [&proof, leaves].concat())
}

/// Returns the content that the check has declared correct, and whether that is the whole range.
fn check(
    range: &ProvenRange,
    original: &[u8],
    body: &[u8],
    part_size: usize,
) -> (Vec<u8>, Result<bool, Mismatch>) {
    let mut check = ProofCheck::new(range.clone(), blake3::hash(original));
    let mut received = Vec::new();
    let mut verified = 0;
    let accepted = body.chunks(part_size).try_for_each(|part| {
        received.extend_from_slice(check.accept(part)?);
        verified = check.verified_until() - range.bytes().start;
        Ok(())
    });
    received.truncate(verified as usize);
    (received, accepted.map(|()| check.is_complete()))
}

#[test]
fn every_range_is_proven_by_the_ordinary_hash_of_its_chunk() {
    for size in [LEAF + 1, 2 * LEAF, 3 * LEAF - 1, 4 * LEAF + 1_024, 7 * LEAF + 5] {
        let content = content(size);
        for start in (0..size).step_by(LEAF as usize) {
            for end in [start + 1, size.min(start + LEAF + 1), size] {
                let (range, body) = respond(&content, start..end);
                let (verified, result) = check(&range, &content, &body, 5_000);
                assert_eq!(result, Ok(true), "{range}");
                assert!(
                    verified.starts_with(&content[start as usize..end as usize]),
                    "{range}"
                );
            }
        }
    }
}

#[test]
fn changed_byte_is_found_before_its_leaf_counts() {
    let content = content(5 * LEAF + 9);
    let (range, body) = respond(&content, 3 * LEAF..5 * LEAF + 9);
    let proof_size = body.len() - (2 * LEAF + 9) as usize;
    let in_proof = (0..proof_size).step_by(31);
    for position in in_proof.chain([proof_size, proof_size + LEAF as usize, body.len() - 1]) {
        let mut changed = body.clone();
        changed[position] ^= 1;
        for part_size in [100, body.len()] {
            let (verified, result) = check(&range, &content, &changed, part_size);
            assert_eq!(result, Err(Mismatch), "{position}");
            assert!(content[3 * LEAF as usize..].starts_with(&verified), "{position}");
        }
    }
}

#[test]
fn other_leaves_and_bodies_of_another_length_do_not_pass() {
    let content = content(4 * LEAF);
    let (range, body) = respond(&content, 0..1);
    let (_, of_second_leaf) = respond(&content, LEAF..LEAF + 1);
    assert_eq!(check(&range, &content, &of_second_leaf, 999).1, Err(Mismatch));
    assert_eq!(
        check(&range, &content, &body[..body.len() - 1], 999),
        (Vec::new(), Ok(false))
    );
    assert_eq!(
        check(&range, &content, &[&body[..], &[0]].concat(), 999).1,
        Err(Mismatch)
    );
}

#[test]
fn large_chunks_have_larger_leaves() {
    let content = content((64 << 20) + 1);
    let (range, body) = respond(&content, 40_000..40_001);
    assert_eq!(range.bytes(), 2 * LEAF..4 * LEAF);
    assert_eq!(check(&range, &content, &body, 999).1, Ok(true));
}

#[test]
fn header_is_rounded_to_leaves_and_invalid_ones_are_refused() {
    let parsed = |text| ProvenRange::parse(text).map(|range| range.to_string());
    assert_eq!(
        parsed("20000-20001/100000").as_deref(),
        Some("16384-32767/100000")
    );
    assert_eq!(
        parsed("99999-99999/100000").as_deref(),
        Some("98304-99999/100000")
    );
    let largest = ProvenRange::parse("0-18446744073709551614/18446744073709551615").unwrap();
    assert_eq!(largest.proving_subtrees().len(), 4_096);
    for invalid in [
        "",
        "0-1",
        "0-1/16384",
        "5-4/100000",
        "0-100000/100000",
        "0-18446744073709551615/1",
    ] {
        assert_eq!(parsed(invalid), None, "{invalid}");
    }
}

/// Nodes of different releases must agree. The value comes from the Python package `blake3`.
#[test]
fn answer_to_a_challenge_is_pinned() {
    let answer = Challenge::new([7; 32])
        .hasher_for("ben")
        .update(b"content")
        .finalize();
    assert_eq!(
        answer.to_string(),
        "052e147d86f54d6bb64b723b6fc9c8c4ef107dd1aec7fd66b9331137e14ef50a"
    );
}
