//! Decides where content is cut into chunks.
//!
//! Equal content shares its copies only if it is cut at the same places, and only then does a mirror recognize an unchanged
//! file. So these boundaries are part of the stored format in all but name, and the tests below pin them.

use std::path::Path;

use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::UploadLimits;

use crate::content::MAX_CHUNK;
use crate::content::boundaries::SPREAD;
use crate::content::budget::SEGMENT_IN_MEMORY;

/// The first chunks of every schedule have this size, so that all sources share the copies of most files.
const USUAL_CHUNK: u64 = 4 << 20;

/// The chunks of a file double up to `max_size` while it has more than `max_count` of them.
struct FileStep {
    max_size: u64,
    max_count: u64,
}

const FILE_STEPS: [FileStep; 2] = [
    // A reader keeps a larger chunk in a temporary file.
    FileStep {
        max_size: 32 << 20,
        max_count: 8_192,
    },
    // With this many chunks, a file still fits in a gRPC message.
    FileStep {
        max_size: MAX_CHUNK,
        max_count: 19_000,
    },
];

/// A pipe has chunks of this size until it has used up a share of the chunks that a file may have.
struct PipeStep {
    chunk_size: u64,
    until_sixteenths: u64,
}

const PIPE_STEPS: [PipeStep; 3] = [
    PipeStep {
        chunk_size: USUAL_CHUNK,
        until_sixteenths: 4,
    },
    PipeStep {
        chunk_size: 16 << 20,
        until_sixteenths: 6,
    },
    PipeStep {
        chunk_size: 128 << 20,
        until_sixteenths: 7,
    },
];

/// Bounds of the number of small chunks in one segment of a pipe.
const FIRST_CHUNKS_PER_SEGMENT: u64 = 4;
const MAX_CHUNKS_PER_SEGMENT: u64 = 256;

/// The chunks of a body end at each multiple of this size.
const BODY_SEGMENT: u64 = 8 << 20;

/// From this offset on, a body has larger chunks.
const LARGE_BODY: u64 = 16 << 30;

/// The largest file that can be stored from bodies. It fits in the default `limits.max_chunks_per_file`, however it is divided
/// into equal parts.
pub const MAX_BODY_FILE: u64 = 300 << 30;

/// The rule for the sizes of chunks. It depends on how much is known about the length of the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedule {
    /// The length is known, so all chunks have one size.
    File {
        /// Bytes of the file.
        size: u64,
    },
    /// The length is unknown, so the chunks grow as the number that a file may have is used up.
    Pipe,
    /// An HTTP body. It may be one part of a file, so the size of a chunk depends only on its offset.
    Body {
        /// The likely position of the body in its file.
        offset: u64,
    },
}

/// The next segment of the content. A segment is hashed and uploaded as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cut {
    /// Bytes of content in each of its chunks but the last.
    pub(crate) chunk_size: u64,
    /// Bytes of the segment, unless the content ends earlier.
    pub(crate) segment_size: u64,
}

/// Follows one piece of content, and tells how to cut its next segment.
#[derive(Debug)]
pub(crate) struct Chunker {
    schedule: Schedule,
    /// The user's chunk size, which overrides the schedule.
    chosen: Option<u64>,
    max_chunk_size: u64,
    max_chunks: u64,
    /// Expected number of chunks in content of the chunk size.
    density: u64,
    /// Bytes and chunks that have been cut.
    bytes: u64,
    chunks: u64,
}

impl Chunker {
    pub(crate) fn new(schedule: Schedule, chosen: Option<u64>, limits: &UploadLimits) -> Self {
        Self {
            schedule,
            chosen,
            max_chunk_size: limits.max_chunk_size.unsigned_abs().clamp(1, MAX_CHUNK),
            max_chunks: limits.max_chunks.unsigned_abs().max(1),
            density: 1,
            bytes: 0,
            chunks: 0,
        }
    }

    /// Returns a chunker for content that is cut before the coordinator is asked.
    pub(crate) const fn unlimited(schedule: Schedule, chosen: Option<u64>) -> Self {
        Self {
            schedule,
            chosen,
            max_chunk_size: MAX_CHUNK,
            max_chunks: u64::MAX,
            density: 1,
            bytes: 0,
            chunks: 0,
        }
    }

    /// Returns the chunker of a file whose length is known.
    ///
    /// # Errors
    /// If the coordinator would refuse the file.
    pub(crate) fn for_file(
        path: &Path,
        size: u64,
        chosen: Option<u64>,
        is_content_defined: bool,
        limits: &UploadLimits,
    ) -> Result<Self, ClientError> {
        let chunker = Self {
            density: if is_content_defined { SPREAD } else { 1 },
            ..Self::new(Schedule::File { size }, chosen, limits)
        };
        let in_largest_chunks = chunker.max_chunk_size.saturating_mul(chunker.max_chunks);
        let max_size = limits.max_file_size.unsigned_abs().min(in_largest_chunks);
        if size > max_size {
            return Err(ClientError::Refused(format!(
                "{} has {size} bytes, but its quota or the limits of the coordinator allow only {max_size}",
                path.display()
            )));
        }
        let min_chunk_size = size.saturating_mul(chunker.density).div_ceil(chunker.max_chunks);
        if chosen.is_some_and(|chosen| chosen < min_chunk_size) {
            return Err(ClientError::TooManyChunks {
                path: path.to_owned(),
                min_chunk_size,
            });
        }
        Ok(chunker)
    }

    /// Returns the sizes of the next segment and of its chunks.
    pub(crate) fn next_cut(&self) -> Cut {
        match self.schedule {
            Schedule::File { size } => Cut {
                chunk_size: self.chosen_or(self.for_known_size(size.saturating_mul(self.density))),
                segment_size: size,
            },
            Schedule::Pipe => {
                let chunk_size = self.chosen_or(self.for_pipe());
                // Small chunks come in growing numbers, so that a slow pipe starts early and a long one needs few requests.
                let max_count = self
                    .chunks
                    .clamp(FIRST_CHUNKS_PER_SEGMENT, MAX_CHUNKS_PER_SEGMENT);
                let count = (SEGMENT_IN_MEMORY / chunk_size).clamp(1, max_count);
                Cut {
                    chunk_size,
                    segment_size: chunk_size * count,
                }
            }
            Schedule::Body { offset } if offset.saturating_add(self.bytes) < LARGE_BODY => {
                let chunk_size = self.chosen_or(USUAL_CHUNK);
                // Each segment costs a log entry. So after the first one, two become one, unless that would move a boundary.
                let is_double = self.bytes > 0
                    && BODY_SEGMENT.is_multiple_of(chunk_size)
                    && offset.saturating_add(self.bytes + BODY_SEGMENT) < LARGE_BODY;
                let segment_size = if is_double { 2 * BODY_SEGMENT } else { BODY_SEGMENT };
                Cut {
                    chunk_size,
                    segment_size,
                }
            }
            Schedule::Body { .. } => Cut {
                chunk_size: self.chosen_or(16 << 20),
                segment_size: 16 << 20,
            },
        }
    }

    /// Moves past a segment with this many bytes.
    ///
    /// # Errors
    /// If a pipe has more chunks than a file may have. Its user can choose larger ones.
    pub(crate) fn advance(&mut self, bytes: u64) -> Result<(), ClientError> {
        self.advance_by(bytes, bytes.div_ceil(self.next_cut().chunk_size))
    }

    /// Like [`Self::advance`], for a segment whose chunks may differ in size.
    pub(crate) fn advance_by(&mut self, bytes: u64, chunks: u64) -> Result<(), ClientError> {
        self.chunks += chunks;
        self.bytes += bytes;
        if self.schedule == Schedule::Pipe && self.chunks > self.max_chunks {
            return Err(ClientError::Refused(format!(
                "the input has more than {} chunks; use larger ones",
                self.max_chunks
            )));
        }
        Ok(())
    }

    fn chosen_or(&self, scheduled: u64) -> u64 {
        self.chosen.unwrap_or(scheduled.min(self.max_chunk_size)).max(1)
    }

    fn for_known_size(&self, size: u64) -> u64 {
        let mut chunk_size = USUAL_CHUNK;
        for step in FILE_STEPS {
            while size / chunk_size > step.max_count && chunk_size < step.max_size {
                chunk_size *= 2;
            }
        }
        chunk_size.max(size.div_ceil(self.max_chunks))
    }

    fn for_pipe(&self) -> u64 {
        let applies =
            |step: &&PipeStep| self.chunks * 16 < self.max_chunks.saturating_mul(step.until_sixteenths);
        let step = PIPE_STEPS.iter().find(applies);
        step.map_or(MAX_CHUNK, |step| step.chunk_size)
    }
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use super::{Chunker, ClientError, MAX_BODY_FILE, Schedule, UploadLimits};

    const KIB: u64 = 1 << 10;
    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    fn limits(max_chunks: i64, max_chunk_size: u64) -> UploadLimits {
        UploadLimits {
            max_file_size: 1 << 60,
            max_chunk_size: max_chunk_size.cast_signed(),
            max_chunks,
            ..UploadLimits::default()
        }
    }

    fn default_limits() -> UploadLimits {
        limits(32_768, GIB)
    }

    /// Cuts content of a length. Returns its chunks and its segments, each as runs of a count and a size.
    fn cut(mut chunker: Chunker, mut length: u64) -> [Vec<(usize, u64)>; 2] {
        let mut chunks = Vec::new();
        let mut segments = Vec::new();
        while length > 0 {
            let cut = chunker.next_cut();
            let segment = cut.segment_size.min(length);
            let starts = (0..segment).step_by(cut.chunk_size as usize);
            chunks.extend(starts.map(|start| cut.chunk_size.min(segment - start)));
            segments.push(segment);
            chunker.advance(segment).unwrap();
            length -= segment;
        }
        [chunks, segments].map(|sizes| sizes.into_iter().dedup_with_count().collect())
    }

    #[test]
    fn boundaries_of_files_stay_as_released() {
        let usual = default_limits();
        for (size, chosen, limits, expected) in [
            (1, None, usual, vec![(1, 1)]),
            (9 * MIB, None, usual, vec![(2, 4 * MIB), (1, MIB)]),
            (32 * GIB, None, usual, vec![(8_192, 4 * MIB)]),
            (
                32 * GIB + 4 * MIB,
                None,
                usual,
                vec![(4_096, 8 * MIB), (1, 4 * MIB)],
            ),
            (500 * GIB, None, usual, vec![(16_000, 32 * MIB)]),
            (600 * GIB, None, usual, vec![(9_600, 64 * MIB)]),
            (4_096 * GIB, None, usual, vec![(16_384, 256 * MIB)]),
            (20_000 * GIB, None, usual, vec![(20_000, GIB)]),
            (2_500, Some(1_000), usual, vec![(2, 1_000), (1, 500)]),
            (50 * MIB, None, limits(10, GIB), vec![(10, 5 * MIB)]),
            (3 * MIB, None, limits(10, MIB), vec![(3, MIB)]),
        ] {
            let chunker = Chunker::for_file("f".as_ref(), size, chosen, false, &limits).unwrap();
            assert_eq!(cut(chunker, size), [expected, vec![(1, size)]], "{size}");
        }
    }

    #[test]
    fn boundaries_of_pipes_stay_as_released() {
        let of = |length, chosen, limits| cut(Chunker::new(Schedule::Pipe, chosen, &limits), length);
        assert_eq!(
            of(33 * MIB, None, default_limits()),
            [vec![(8, 4 * MIB), (1, MIB)], vec![(2, 16 * MIB), (1, MIB)]]
        );
        assert_eq!(
            of(400 * GIB, None, default_limits()),
            [
                vec![(8_192, 4 * MIB), (4_096, 16 * MIB), (2_048, 128 * MIB), (48, GIB)],
                vec![(6_144, 16 * MIB), (2_048, 128 * MIB), (48, GIB)]
            ]
        );
        assert_eq!(
            of(100 * MIB, None, limits(16, 20 * MIB))[0],
            [(4, 4 * MIB), (2, 16 * MIB), (2, 20 * MIB), (1, 12 * MIB)]
        );
        let growing = [(2, 4), (1, 8), (1, 16), (1, 32), (1, 64), (1, 128), (3, 256)];
        assert_eq!(
            of(MIB, Some(KIB), default_limits()),
            [
                vec![(1_024, KIB)],
                growing.map(|(count, chunks)| (count, chunks * KIB)).to_vec()
            ]
        );
    }

    #[test]
    fn boundaries_of_bodies_stay_as_released() {
        let of = |offset, length, limits| cut(Chunker::new(Schedule::Body { offset }, None, &limits), length);
        assert_eq!(
            of(0, 17 * MIB, default_limits()),
            [vec![(4, 4 * MIB), (1, MIB)], vec![(1, 8 * MIB), (1, 9 * MIB)]]
        );
        assert_eq!(
            of(0, MAX_BODY_FILE, default_limits())[0],
            [(4_096, 4 * MIB), (18_176, 16 * MIB)]
        );
        assert_eq!(
            of(16 * GIB - 1, 30 * MIB, default_limits())[0],
            [(2, 4 * MIB), (1, 16 * MIB), (1, 6 * MIB)]
        );
        assert_eq!(
            of(0, 11 * MIB, limits(100, 3 * MIB))[0],
            [(2, 3 * MIB), (1, 2 * MIB), (1, 3 * MIB)]
        );
    }

    #[test]
    fn content_that_the_coordinator_would_refuse_is_not_cut() {
        let file = |size, chosen| Chunker::for_file("f".as_ref(), size, chosen, false, &default_limits());
        assert!(matches!(file(1 << 50, None), Err(ClientError::Refused(_))));
        assert!(matches!(
            file(MIB, Some(1)),
            Err(ClientError::TooManyChunks {
                min_chunk_size: 32,
                ..
            })
        ));
        let content_defined =
            Chunker::for_file("f".as_ref(), 60 * GIB, Some(4 << 20), true, &default_limits());
        assert!(matches!(content_defined, Err(ClientError::TooManyChunks { .. })));
        let mut pipe = Chunker::new(Schedule::Pipe, Some(10), &limits(4, GIB));
        pipe.advance(40).unwrap();
        assert!(matches!(pipe.advance(1), Err(ClientError::Refused(_))));
    }
}
