//! Load of the host, for the choice of nodes.

use std::thread::available_parallelism;

use procfs_core::{FromRead as _, LoadAverage, Meminfo};

/// Returns the use of the processors in percent, as the average of a minute. 0 if it is unknown.
pub(super) fn cpu_usage() -> f64 {
    let load = LoadAverage::from_file("/proc/loadavg").map_or(0.0, |load| f64::from(load.one));
    let processors = available_parallelism().map_or(1.0, |count| count.get() as f64);
    (100.0 * load / processors).clamp(0.0, 100.0)
}

/// Returns the memory in use in percent. 0 if it is unknown.
pub(super) fn memory_usage() -> f64 {
    match Meminfo::from_file("/proc/meminfo") {
        Ok(Meminfo {
            mem_total: total @ 1..,
            mem_available: Some(available),
            ..
        }) => 100.0 * total.saturating_sub(available) as f64 / total as f64,
        Ok(_) | Err(_) => 0.0,
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::{cpu_usage, memory_usage};

    #[test]
    fn load_of_this_host_is_plausible() {
        assert!((0.0..=100.0).contains(&cpu_usage()));
        assert!((0.1..100.0).contains(&memory_usage()), "{}", memory_usage());
    }
}
