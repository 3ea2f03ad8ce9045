//! Reed-Solomon encoding and decoding. It checks no content.
//!
//! The code is linear, so each shard is a weighted sum of any set of shards that restores the chunk. The library's coder would work
//! on all possible shards at once. It therefore only yields the weights, and its engine computes the sums that are needed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use reed_solomon_simd::engine::{DefaultEngine, Engine as _, GfElement, tables, utils};
use reed_solomon_simd::{ReedSolomonDecoder, ReedSolomonEncoder};

use crate::shard::{BLOCK, PARITY_SHARDS, Shard};

/// Bytes of each shard that are coded at a time. They stay in the processor's first cache.
const STRIPE: usize = 8 << 10;

/// Sets of shards whose weights are remembered. Each takes a few hundred bytes.
const MAX_KNOWN_SETS: usize = 2_000;

/// The shards do not fit together. Callers in this crate check that first, so it is a bug.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum CodingError {
    /// The library has refused them.
    #[error("cannot code the shards: {0}")]
    Refused(#[from] reed_solomon_simd::Error),
    /// The library has not returned a shard.
    #[error("the coder has not returned shard {0}")]
    Incomplete(usize),
}

/// Returns one shard of a chunk.
///
/// # Errors
/// [`CodingError`].
pub fn encode(content: &[u8], shard: Shard) -> Result<Vec<u8>, CodingError> {
    let mut bytes = Vec::with_capacity(shard.length(content.len() as u64) as usize);
    encode_stripes(content, shard, |stripe| bytes.extend_from_slice(stripe))?;
    Ok(bytes)
}

/// Passes the stripes of one shard to `take`, in their order.
pub(crate) fn encode_stripes(
    content: &[u8],
    shard: Shard,
    mut take: impl FnMut(&[u8]),
) -> Result<(), CodingError> {
    let data = usize::from(shard.data());
    let index = usize::from(shard.index());
    let length = shard.length(content.len() as u64) as usize;
    let slice = |index: usize, offset: usize, width: usize| padded(content, index * length + offset, width);
    if !shard.is_parity() {
        stripes(length).for_each(|(offset, width)| take(&slice(index, offset, width)));
        return Ok(());
    }
    let mut encoder = ReedSolomonEncoder::new(data, PARITY_SHARDS.into(), BLOCK)?;
    for position in 0..data {
        encoder.add_original_shard(unit_block(position))?;
    }
    let encoded = encoder.encode()?;
    let weights = encoded
        .recovery(index - data)
        .ok_or(CodingError::Incomplete(index))?;
    add_up(&weights_in(weights, data), length, slice, take);
    Ok(())
}

/// Returns the padded content. The caller passes as many distinct shards as there are data shards, each of this length.
pub(crate) fn decode(shards: &[(Shard, &[u8])], length: usize) -> Result<Vec<u8>, CodingError> {
    let set: Vec<_> = shards.iter().map(|(shard, _)| *shard).collect();
    let mut content = Vec::with_capacity(shards.len() * length);
    for source in sources_for(set)?.iter() {
        match source {
            Source::Received(position) => content.extend_from_slice(shards[*position].1),
            Source::Sum(weights) => add_up(
                weights,
                length,
                |position, offset, width| Cow::Borrowed(&shards[position].1[offset..offset + width]),
                |stripe| content.extend_from_slice(stripe),
            ),
        }
    }
    Ok(content)
}

/// The origin of a data shard in a set of shards.
enum Source {
    /// It is at this position.
    Received(usize),
    /// It is their sum with these weights.
    Sum(Vec<GfElement>),
}

/// Returns the source of each data shard. The library takes longer for that than a small chunk needs, and the same sets recur.
fn sources_for(set: Vec<Shard>) -> Result<Arc<[Source]>, CodingError> {
    static KNOWN: Mutex<BTreeMap<Vec<Shard>, Arc<[Source]>>> = Mutex::new(BTreeMap::new());
    let lock = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(sources) = lock().get(&set) {
        return Ok(Arc::clone(sources));
    }
    let sources = compute_sources(&set)?;
    let mut known = lock();
    if known.len() >= MAX_KNOWN_SETS {
        known.clear();
    }
    known.insert(set, Arc::clone(&sources));
    Ok(sources)
}

fn compute_sources(set: &[Shard]) -> Result<Arc<[Source]>, CodingError> {
    let data = set.len();
    let mut decoder = ReedSolomonDecoder::new(data, PARITY_SHARDS.into(), BLOCK)?;
    for (position, shard) in set.iter().enumerate() {
        let index = usize::from(shard.index());
        if shard.is_parity() {
            decoder.add_recovery_shard(index - data, unit_block(position))?;
        } else {
            decoder.add_original_shard(index, unit_block(position))?;
        }
    }
    let decoded = decoder.decode()?;

    let source_of = |index: usize| {
        if let Some(position) = set.iter().position(|shard| usize::from(shard.index()) == index) {
            return Ok(Source::Received(position));
        }
        let block = decoded
            .restored_original(index)
            .ok_or(CodingError::Incomplete(index))?;
        Ok(Source::Sum(weights_in(block, data)))
    };
    (0..data).map(source_of).collect()
}

/// Returns a block in which the element at this position is one, and all others are zero. If the library codes one such block for
/// each source, each element of a result is the weight of one source.
fn unit_block(position: usize) -> [u8; BLOCK] {
    std::array::from_fn(|at| u8::from(at == position))
}

/// Returns the first elements of a block. It has the low bytes of all its elements first, and then the high ones.
fn weights_in(block: &[u8], count: usize) -> Vec<GfElement> {
    let (low, high) = block.split_at(BLOCK / 2);
    let elements = low.iter().zip(high).take(count);
    elements
        .map(|(low, high)| GfElement::from_le_bytes([*low, *high]))
        .collect()
}

/// Passes the stripes of a weighted sum to `take`. `source` returns the stripe of the source at a position, given its offset and width.
fn add_up<'s>(
    weights: &[GfElement],
    length: usize,
    source: impl Fn(usize, usize, usize) -> Cow<'s, [u8]>,
    mut take: impl FnMut(&[u8]),
) {
    let engine = DefaultEngine::new();
    let logarithms = &tables::get_exp_log().log;
    let mut sum = [[0; BLOCK]; STRIPE / BLOCK];
    let mut term = sum;
    for (offset, width) in stripes(length) {
        let sum = &mut sum[..width / BLOCK];
        let term = &mut term[..width / BLOCK];
        sum.fill([0; BLOCK]);
        // Zero has no logarithm.
        for (position, weight) in weights.iter().enumerate().filter(|(_, weight)| **weight != 0) {
            term.as_flattened_mut()
                .copy_from_slice(&source(position, offset, width));
            engine.mul(term, logarithms[usize::from(*weight)]);
            utils::xor(sum, term);
        }
        take(sum.as_flattened());
    }
}

/// Returns the offset and the width of each stripe of a shard.
fn stripes(length: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..length)
        .step_by(STRIPE)
        .map(move |offset| (offset, STRIPE.min(length - offset)))
}

/// Returns a stretch of the content, with zeros beyond its end.
fn padded(content: &[u8], start: usize, width: usize) -> Cow<'_, [u8]> {
    let rest = content.get(start..).unwrap_or_default();
    match rest.get(..width) {
        Some(stretch) => Cow::Borrowed(stretch),
        None => {
            let mut stretch = rest.to_vec();
            stretch.resize(width, 0);
            Cow::Owned(stretch)
        }
    }
}
