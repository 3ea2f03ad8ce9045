//! What a copy or a move may replace.

/// The entries that a copy or a move may replace.
#[derive(Debug, Clone, Copy)]
pub struct MoveRules {
    /// Replace anything.
    overwrites: bool,
    /// Keep an entry of a folder that has content, which S3 clients can store.
    keeps_folder_content: bool,
}

impl MoveRules {
    /// The rules of the gateway's HTTP API and file manager.
    pub const BROWSER: Self = Self {
        overwrites: false,
        keeps_folder_content: true,
    };

    /// Returns the rules of the command line, with or without `--overwrite`.
    pub const fn command_line(overwrites: bool) -> Self {
        Self {
            overwrites,
            keeps_folder_content: false,
        }
    }

    /// Returns true if an entry may replace the one at its target, which has `replaced_size` bytes.
    ///
    /// The entries of two folders merge, so that an interrupted move can be repeated.
    pub const fn may_replace(self, is_folder: bool, replaced_size: u64) -> bool {
        let is_kept = self.keeps_folder_content && replaced_size > 0;
        self.overwrites || is_folder && !is_kept
    }
}

#[cfg(test)]
mod tests {
    use super::MoveRules;

    #[test]
    fn only_folder_entries_are_replaced_without_overwrite() {
        let all_rules = [
            MoveRules::command_line(false),
            MoveRules::command_line(true),
            MoveRules::BROWSER,
        ];
        for (is_folder, replaced_size, expected) in [
            (false, 0, [false, true, false]),
            (false, 7, [false, true, false]),
            (true, 0, [true, true, true]),
            (true, 7, [true, true, false]),
        ] {
            let permitted = all_rules.map(|rules| rules.may_replace(is_folder, replaced_size));
            assert_eq!(permitted, expected, "folder: {is_folder}, size: {replaced_size}");
        }
    }
}
