//! Estimates when repair ends.

use crate::units::{ByteSize, Millis, Timestamp};

/// Without progress for this long, there is no estimate.
const MAX_STALL: Millis = Millis::from_seconds(120);

/// Progress of the current repair.
#[derive(Debug, Default)]
pub struct Forecast {
    left: ByteSize,
    /// Time of the first progress, and the bytes since. The first copies start at once, whatever the bandwidth.
    measured: Option<(Timestamp, ByteSize)>,
    advanced_at: Timestamp,
}

impl Forecast {
    /// Records the bytes that are left to copy. Returns the time that they take at the average rate so far.
    pub fn update(&mut self, left: ByteSize, now: Timestamp) -> Option<Millis> {
        let progress = std::mem::replace(&mut self.left, left).minus(left);
        if left == ByteSize::ZERO || now.since(self.advanced_at) > MAX_STALL {
            self.measured = None;
        }
        if progress > ByteSize::ZERO && left > ByteSize::ZERO {
            let more = |(began, copied): (Timestamp, ByteSize)| (began, copied.plus(progress));
            self.measured = Some(self.measured.map_or((now, ByteSize::ZERO), more));
            self.advanced_at = now;
        }
        let (began, copied) = self.measured?;
        let work = u128::from(left.get()) * u128::from(now.since(began).get());
        let millis = work.checked_div(copied.get().into())?;
        Some(Millis::new(u64::try_from(millis).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::{ByteSize, Forecast, Timestamp};

    #[test]
    fn estimate_follows_the_progress_and_ends_with_it() {
        let mut forecast = Forecast::default();
        for (second, left, expected) in [
            (999, 5_000, None),
            (1_000, 900, None),
            (1_010, 800, Some(80)),
            // Another node has failed.
            (1_020, 1_000, Some(200)),
            (1_030, 500, Some(25)),
            (1_200, 500, None),
            (1_201, 400, None),
            (1_211, 200, Some(10)),
            (1_220, 0, None),
        ] {
            let estimate = forecast.update(ByteSize::new(left), Timestamp::from_millis(second * 1_000));
            assert_eq!(estimate.map(|time| time.get() / 1_000), expected, "at {second}");
        }
    }
}
