//! Sizes and rates as text: `4096`, `100MB`, `512 MiB`, `1.5TB`, `4Mbit/s`.

/// Lowest limit on a rate, in bytes per second. Below it, a few transfers at once look stalled.
pub const MIN_RATE: u64 = 32_000;

/// Returns the number of bytes; `None` if the text is not a size.
pub fn parse(text: &str) -> Option<u64> {
    text.trim()
        .parse::<bytesize::ByteSize>()
        .ok()
        .map(|size| size.as_u64())
}

/// Returns a limit in bytes per second. Providers name rates in bits, and `Mb` could mean either unit.
///
/// # Errors
/// The rule that the text breaks.
pub fn parse_rate(text: &str) -> Result<u64, &'static str> {
    let text = text.trim();
    let amount = text.strip_suffix("/s").unwrap_or(text);
    let bits = amount.strip_suffix("bit").or_else(|| amount.strip_suffix("bps"));
    let bytes = match bits {
        Some(bits) => parse(bits).map(|bits| bits / 8),
        None if amount.ends_with('b') => None,
        None => parse(amount),
    };
    match bytes {
        Some(bytes) if bytes >= MIN_RATE => Ok(bytes),
        Some(_) => Err("must be at least 32kB/s, which is 256kbit/s"),
        None => Err("must be a rate in bytes or bits, such as 500kB/s or 4Mbit/s"),
    }
}

#[cfg(test)]
mod tests {
    use super::{parse, parse_rate};

    #[test]
    fn rates_are_read_in_bytes_or_bits() {
        for text in [
            "500kB/s", "500 kB", "0.5MB/s", "500000", "4Mbit/s", "4 Mbit", "4Mbps",
        ] {
            assert_eq!(parse_rate(text), Ok(500_000), "{text}");
        }
        for wrong in ["", "0", "500", "4Mb/s", "4MB/h", "-1MB", "255kbit/s", "fast"] {
            assert!(parse_rate(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn units_and_spaces_are_accepted() {
        for text in ["536870912", "512MiB", " 512 mib\n", "0.5GiB"] {
            assert_eq!(parse(text), Some(512 << 20), "{text}");
        }
        for text in ["", "-1", "MiB", "1,5GB", "4 parsecs"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
