//! Durations of appends, in comparison with a plain file.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::{Directory, Journal, Record, SEGMENT_BYTES};

const ROUNDS: usize = 30;
const ROUND_TIME: Duration = Duration::from_millis(200);

/// Writes and syncs batches in a file that consists of written zeros.
struct PlainFile {
    file: File,
    offset: u64,
}

impl PlainFile {
    fn create(directory: &TempDir) -> Self {
        let file = File::create_new(directory.path().join("plain")).unwrap();
        let zeros = vec![0; 1 << 20];
        for offset in (0..u64::from(SEGMENT_BYTES)).step_by(zeros.len()) {
            file.write_all_at(&zeros, offset).unwrap();
        }
        file.sync_all().unwrap();
        Self { file, offset: 0 }
    }

    fn append(&mut self, payload: &[u8]) {
        if self.offset + payload.len() as u64 > u64::from(SEGMENT_BYTES) {
            self.offset = 0;
        }
        self.file.write_all_at(payload, self.offset).unwrap();
        self.file.sync_data().unwrap();
        self.offset += payload.len() as u64;
    }
}

/// Microseconds per call, sorted.
fn measure(durations: &mut Vec<f64>, mut append: impl FnMut()) {
    let start = Instant::now();
    while start.elapsed() < ROUND_TIME {
        let before = Instant::now();
        append();
        durations.push(before.elapsed().as_secs_f64() * 1e6);
    }
}

fn describe(name: &str, bytes: usize, mut durations: Vec<f64>) -> f64 {
    durations.sort_by(f64::total_cmp);
    let quantile = |part: f64| durations[(durations.len() as f64 * part) as usize];
    let mean = durations.iter().sum::<f64>() / durations.len() as f64;
    println!(
        "{name:8} {bytes:6} B: {:6.0} appends/s, mean {mean:5.0} us, p50 {:5.0} us, p99 {:6.0} us, max {:6.0} us",
        1e6 / mean,
        quantile(0.5),
        quantile(0.99),
        quantile(0.9999)
    );
    quantile(0.5)
}

/// `TMPDIR` selects the disk. Run with `cargo test --release -p zephyrfs-journal -- --ignored --nocapture append_speed`.
#[test]
#[ignore = "manual: takes 25 seconds and needs a disk that is otherwise idle"]
fn append_speed() {
    for bytes in [1 << 10, 64 << 10] {
        let directory = TempDir::new().unwrap();
        let mut plain = PlainFile::create(&directory);
        let mut journal = Journal::create(Directory::new(directory.path()), [1; 16], SEGMENT_BYTES).unwrap();
        let payload = vec![1; bytes];
        let mut key = 0;
        // Later segments reuse the first one.
        while journal.reader().complete_segments().is_empty() {
            key += 1;
            journal
                .append([Record::with_key(key, vec![1; 1 << 20])], Vec::new)
                .unwrap();
        }
        let (mut plain_durations, mut durations) = (Vec::new(), Vec::new());
        // Alternating rounds see the same changes of the disk.
        for _ in 0..ROUNDS {
            measure(&mut plain_durations, || plain.append(&payload));
            measure(&mut durations, || {
                key += 1;
                journal
                    .append([Record::with_key(key, &payload)], Vec::new)
                    .unwrap();
            });
            journal.release(key).unwrap();
        }
        let plain = describe("plain", bytes, plain_durations);
        let journal = describe("journal", bytes, durations);
        println!("ratio of the medians: {:.2}", journal / plain);
    }
}

#[test]
#[ignore = "manual: writes 2 GiB"]
fn open_speed() {
    let directory = TempDir::new().unwrap();
    let storage = Directory::new(directory.path());
    let mut journal = Journal::create(storage.clone(), [1; 16], SEGMENT_BYTES).unwrap();
    let payload = vec![1; 300];
    for batch in 0..3400_u64 {
        let records = (0..2000).map(|index| Record::with_key(batch * 2000 + index, &payload));
        journal.append(records, Vec::new).unwrap();
    }
    let segments = journal.reader().complete_segments().len();
    drop(journal);
    let start = Instant::now();
    let journal = Journal::open(storage, SEGMENT_BYTES).unwrap();
    println!("opened {segments} full segments in {:?}", start.elapsed());
    let reader = journal.reader();
    let start = Instant::now();
    println!(
        "replayed {} records in {:?}",
        reader.replay().unwrap().1.count(),
        start.elapsed()
    );
    let start = Instant::now();
    let read = (0..1000).map(|index| reader.read(index * 6000).next().unwrap().unwrap());
    println!("read {} records by key in {:?}", read.count(), start.elapsed());
    let start = Instant::now();
    reader.verify(1).unwrap();
    println!("verified a segment in {:?}", start.elapsed());
}
