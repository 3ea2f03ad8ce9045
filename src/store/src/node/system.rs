//! Load of the host, for the choice of nodes.

use std::thread::available_parallelism;

/// Returns the use of the processors in percent, as the average of a minute. 0 if it is unknown.
pub(super) fn cpu_usage() -> f64 {
    let load = kernel_file("/proc/loadavg").and_then(|text| text.split(' ').next()?.parse::<f64>().ok());
    let processors = available_parallelism().map_or(1.0, |count| count.get() as f64);
    load.map_or(0.0, |load| (100.0 * load / processors).clamp(0.0, 100.0))
}

/// Returns the memory in use in percent. 0 if it is unknown.
pub(super) fn memory_usage() -> f64 {
    let text = kernel_file("/proc/meminfo").unwrap_or_default();
    let kilobytes = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().trim_end_matches(" kB").parse::<f64>().ok()
    };
    match (kilobytes("MemTotal:"), kilobytes("MemAvailable:")) {
        (Some(total), Some(available)) if total > 0.0 => {
            (100.0 * (1.0 - available / total)).clamp(0.0, 100.0)
        }
        _ => 0.0,
    }
}

fn kernel_file(path: &str) -> Option<String> {
    if cfg!(target_os = "linux") {
        std::fs::read_to_string(path).ok()
    } else {
        None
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
