//! Sizes as text: `4096`, `100MB`, `512 MiB`, `1.5TB`.

/// Returns the number of bytes; `None` if the text is not a size.
pub fn parse(text: &str) -> Option<u64> {
    text.trim()
        .parse::<bytesize::ByteSize>()
        .ok()
        .map(|size| size.as_u64())
}

#[cfg(test)]
mod tests {
    use super::parse;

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
