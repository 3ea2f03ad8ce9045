//! Patterns of paths that are neither stored nor deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use glob::{MatchOptions, Pattern};
use zephyrfs_api_client::ClientError;

use crate::content::names::{composed, unescape};

const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// Patterns as in rsync: `*.tmp` and `build/cache` match at any depth, `/notes` only at the top, and `cache/` only folders. `**`
/// stands for any number of folders. Everything in an excluded folder is excluded too. The Unicode form of accents does not matter.
#[derive(Debug, Clone, Default)]
pub struct Exclusions {
    rules: Arc<[Rule]>,
    /// Name of the stored folder, which patterns may begin with.
    root: Option<String>,
}

#[derive(Debug)]
struct Rule {
    text: String,
    has_matched: AtomicBool,
    pattern: Pattern,
    only_folders: bool,
}

impl Exclusions {
    /// Parses patterns.
    ///
    /// # Errors
    /// `Invalid`.
    pub fn new(patterns: impl IntoIterator<Item: AsRef<str>>) -> Result<Self, ClientError> {
        let parse = |text: &str| {
            let rule = text.strip_prefix("- ").unwrap_or(text);
            let rule = rule
                .strip_suffix("***")
                .filter(|folder| folder.ends_with('/'))
                .unwrap_or(rule);
            let path = rule.trim_end_matches('/');
            let anchored = match path.strip_prefix('/').or(path.strip_prefix("./")) {
                Some(path) => path.to_owned(),
                None => format!("**/{path}"),
            };
            let invalid =
                |problem: &str| ClientError::Invalid(format!("the pattern {text:?} is invalid: {problem}"));
            if path.is_empty() {
                return Err(invalid("it has no name"));
            }
            Ok(Rule {
                pattern: Pattern::new(&to_glob(&composed(&anchored)).map_err(invalid)?)
                    .map_err(|error| invalid(error.msg))?,
                only_folders: rule.ends_with('/'),
                text: text.to_owned(),
                has_matched: AtomicBool::new(false),
            })
        };
        patterns
            .into_iter()
            .map(|text| parse(text.as_ref()))
            .collect::<Result<_, _>>()
            .map(|rules| Self { rules, root: None })
    }

    /// Returns the patterns for a folder with this name. In rsync, its name is part of the paths.
    pub(super) fn below(&self, root: Option<String>) -> Self {
        Self {
            rules: Arc::clone(&self.rules),
            root,
        }
    }

    /// Returns true if a pattern would match any name in a folder with this one.
    pub(super) fn empties(&self, root: &str) -> bool {
        self.rules.iter().any(|rule| {
            !rule.only_folders
                && rule
                    .pattern
                    .matches_with(&format!("{}/\0", composed(root)), OPTIONS)
        })
    }

    /// Returns the patterns that have matched nothing so far and may be misspelled. Plain names and `*.tmp` often match nothing.
    pub fn unused(&self) -> impl Iterator<Item = &str> {
        let unused = self
            .rules
            .iter()
            .filter(|rule| !rule.has_matched.load(Ordering::Relaxed))
            .map(|rule| rule.text.as_str());
        unused.filter(|text| {
            text.trim_end_matches('/')
                .contains(['/', ' ', ',', '{', '\\', '\'', '"', '!'])
        })
    }

    /// Returns true if a path is excluded. It is relative to the stored folder, and ends with a slash if it is a folder.
    pub fn contains(&self, path: &str) -> bool {
        let mut folders = path.match_indices('/').map(|(slash, _)| &path[..slash]);
        let is_file = !path.is_empty() && !path.ends_with('/');
        folders.any(|folder| self.matches(folder, true)) || is_file && self.matches(path, false)
    }

    /// Returns true if any rule matches a path without a slash at its end, and marks all that do as used.
    fn matches(&self, path: &str, is_folder: bool) -> bool {
        let path_with_root = self.root.as_ref().map(|root| format!("{root}/{path}"));
        let mut paths = vec![path.to_owned()];
        paths.extend(path_with_root);
        let other_forms: Vec<_> = paths.iter().flat_map(|path| compared_forms(path)).collect();
        paths.extend(other_forms);
        let mut has_match = false;
        for rule in self.rules.iter().filter(|rule| is_folder || !rule.only_folders) {
            if paths.iter().any(|path| rule.pattern.matches_with(path, OPTIONS)) {
                rule.has_matched.store(true, Ordering::Relaxed);
                has_match = true;
            }
        }
        has_match
    }
}

/// Returns a path with composed accents, and also as the file system has it. There, the carriage return of `Icon` is one character.
fn compared_forms(path: &str) -> Vec<String> {
    if path.is_ascii() {
        return Vec::new();
    }
    vec![composed(path), composed(&unescape(path).to_string_lossy())]
}

/// Translates the forms that rsync has and `glob` would misread: `[^a]` and backslashes.
fn to_glob(pattern: &str) -> Result<String, &'static str> {
    if !pattern.trim_start_matches("**/").contains(['*', '?', '[']) {
        return Ok(pattern.to_owned());
    }
    let mut glob = String::new();
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => glob += &Pattern::escape(&letters.next().ok_or("it ends with a backslash")?.to_string()),
            '[' => {
                let mut set = String::from("[");
                set.extend(letters.next_if(|first| matches!(first, '^' | '!')).map(|_| '!'));
                // The first member can be a closing bracket.
                set.extend(letters.next());
                set.extend(std::iter::from_fn(|| letters.next_if(|member| *member != ']')));
                set.extend(letters.next());
                if set[1..].contains("[:") || set.contains('\\') {
                    return Err(
                        "classes and backslashes are not supported in brackets; list the characters, as in [0-9]",
                    );
                }
                glob += &set;
            }
            _ => glob.push(letter),
        }
    }
    Ok(glob)
}

#[cfg(test)]
mod tests {
    use super::Exclusions;

    #[test]
    fn patterns_match_as_in_rsync() {
        for (pattern, excluded, kept) in [
            (
                "*.tmp",
                &["a.tmp", "d/.b.tmp", "x.tmp/y"][..],
                &["a.tmp2", "tmp", ""][..],
            ),
            ("/notes", &["notes", "notes/", "notes/a"], &["d/notes"]),
            (
                "cache/",
                &["cache/", "d/cache/x"],
                &["cache", "d/cache", "mycache/"],
            ),
            (
                "build/*.o",
                &["build/a.o", "d/build/a.o"],
                &["build/d/a.o", "a.o"],
            ),
            ("[^a].log", &["1.log", "^.log"], &["a.log"]),
            (r"w\[1\].txt", &["w[1].txt"], &["w1.txt"]),
            (r"a\b", &[r"a\b"], &["ab"]),
            (
                "Vertr\u{e4}ge/",
                &["Vertra\u{308}ge/a", "Vertr\u{e4}ge/"],
                &["Vertrage/"],
            ),
            (
                "Vertra\u{308}ge/",
                &["Vertra\u{308}ge/a", "Vertr\u{e4}ge/"],
                &["Vertrage/"],
            ),
            ("?[\u{e9}]", &["a\u{308}e\u{301}"], &["ae"]),
            ("Icon?", &["d/Icon‛0D"], &["Icon", "Icon‛0D‛0D"]),
            ("Icon\r", &["Icon‛0D"], &["Icons"]),
            ("Icon‛0D", &["Icon‛0D"], &["Icons"]),
            (".git/**", &[".git/a", "d/.git/a/b"], &[".gitignore"]),
        ] {
            let exclusions = Exclusions::new([pattern]).unwrap();
            assert!(excluded.iter().all(|path| exclusions.contains(path)), "{pattern}");
            assert!(!kept.iter().any(|path| exclusions.contains(path)), "{pattern}");
        }
        assert!(
            ["[", "/", "", "[[:digit:]].log"]
                .iter()
                .all(|pattern| Exclusions::new([pattern]).is_err())
        );
    }

    #[test]
    fn pattern_may_begin_with_the_name_of_the_folder_and_is_reported_if_it_misses() {
        let all = Exclusions::new([
            "p/keys/",
            "/p/keys",
            "*/keys",
            "- keys",
            "keys/***",
            "*.tmp",
            "/home/p/keys",
        ])
        .unwrap();
        let below = all.below(Some("p".to_owned()));
        assert!(below.contains("keys/a") && !below.contains("main.c"));
        assert_eq!(Vec::from_iter(all.unused()), ["/home/p/keys"]);
    }
}
