//! Reed-Solomon encoding and decoding. It checks no content.

use std::borrow::Cow;

use reed_solomon_simd::{ReedSolomonDecoder, ReedSolomonEncoder};

use crate::shard::{PARITY_SHARDS, Shard};

/// Bytes of each shard that are coded at a time. The library needs 16 times as much memory, and has a fixed cost for each step.
const STRIPE: usize = 128 << 10;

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
    let length = shard.length(content.len() as u64) as usize;
    let mut bytes = Vec::with_capacity(length);
    encode_stripes(content, &[shard], |_, _, stripe| bytes.extend_from_slice(stripe))?;
    Ok(bytes)
}

/// Passes each stripe of each of these shards to `take`, with the shard's position in the list and the stripe's offset.
/// They must have the same number of data shards.
pub(crate) fn encode_stripes(
    content: &[u8],
    shards: &[Shard],
    mut take: impl FnMut(usize, usize, &[u8]),
) -> Result<(), CodingError> {
    let Some(first) = shards.first() else {
        return Ok(());
    };
    let data = usize::from(first.data());
    let length = first.length(content.len() as u64) as usize;
    let mut encoder = None;
    if shards.iter().any(|shard| shard.is_parity()) {
        encoder = Some(ReedSolomonEncoder::new(
            data,
            PARITY_SHARDS.into(),
            length.min(STRIPE),
        )?);
    }
    for offset in (0..length).step_by(STRIPE) {
        let width = STRIPE.min(length - offset);
        let original = |index: usize| padded(content, index * length + offset, width);
        let mut parity = None;
        if let Some(encoder) = &mut encoder {
            encoder.reset(data, PARITY_SHARDS.into(), width)?;
            for index in 0..data {
                encoder.add_original_shard(original(index))?;
            }
            parity = Some(encoder.encode()?);
        }
        for (position, shard) in shards.iter().enumerate() {
            let index = usize::from(shard.index());
            if shard.is_parity() {
                let stripe = parity.as_ref().and_then(|parity| parity.recovery(index - data));
                take(position, offset, stripe.ok_or(CodingError::Incomplete(index))?);
            } else {
                take(position, offset, &original(index));
            }
        }
    }
    Ok(())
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

/// Returns the padded content. The caller passes as many distinct shards as there are data shards, each of this length.
pub(crate) fn decode(shards: &[(Shard, &[u8])], length: usize) -> Result<Vec<u8>, CodingError> {
    let data = shards.len();
    let mut content = Vec::with_capacity(data * length);
    for index in 0..data {
        match shards
            .iter()
            .find(|(shard, _)| usize::from(shard.index()) == index)
        {
            Some((_, bytes)) => content.extend_from_slice(bytes),
            None => content.resize(content.len() + length, 0),
        }
    }
    if !shards.iter().any(|(shard, _)| shard.is_parity()) {
        return Ok(content);
    }
    let mut decoder = ReedSolomonDecoder::new(data, PARITY_SHARDS.into(), length.min(STRIPE))?;
    for offset in (0..length).step_by(STRIPE) {
        let width = STRIPE.min(length - offset);
        decoder.reset(data, PARITY_SHARDS.into(), width)?;
        for (shard, bytes) in shards {
            let index = usize::from(shard.index());
            let stripe = &bytes[offset..offset + width];
            if shard.is_parity() {
                decoder.add_recovery_shard(index - data, stripe)?;
            } else {
                decoder.add_original_shard(index, stripe)?;
            }
        }
        for (index, stripe) in decoder.decode()?.restored_original_iter() {
            content[index * length + offset..][..width].copy_from_slice(stripe);
        }
    }
    Ok(content)
}
