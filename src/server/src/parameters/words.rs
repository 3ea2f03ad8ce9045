//! Names that change the meaning of a request, in our APIs and in others.

use axum::http::Method;

use super::{Place, Route};

/// In a shorter word, one other letter too often makes another word.
const MIN_LENGTH_FOR_TYPOS: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Meaning {
    /// Change nothing.
    DryRun,
    /// Write only if the target is in some state.
    Condition,
    /// Replace the target. That is the default, so only its denial changes the meaning.
    Overwrite,
    /// The hash that the target must have.
    Checksum,
    /// Another moment, version or set of files.
    Selection,
    /// A part of a list. In a body, these names are data.
    Filter,
    /// Another kind of write.
    Mode,
}

#[rustfmt::skip]
const WORDS: [(Meaning, &[&str]); 7] = [
    (Meaning::DryRun, &["dryrun", "dry", "preview", "simulate", "validateonly", "checkonly", "whatif", "noop", "pretend"]),
    (Meaning::Condition, &[
        "replaces", "ifmatch", "ifnonematch", "ifexists", "ifnotexists", "ifunmodifiedsince", "ifversion", "expectedhash",
        "expectedversion", "noclobber", "nooverwrite", "createonly",
    ]),
    (Meaning::Overwrite, &["overwrite", "replace"]),
    (Meaning::Checksum, &["hash", "filehash", "etag"]),
    (Meaning::Selection, &["at", "asof", "version", "versionid", "uploadid", "prefix", "prefixes", "recursive"]),
    (Meaning::Filter, &[
        "id", "fileid", "node", "nodeid", "zone", "status", "state", "kinds", "unhealthy", "deleted", "exact", "delimiter",
        "startafter", "before", "after", "since", "until", "within", "exclude",
    ]),
    (Meaning::Mode, &[
        "append", "offset", "partnumber", "purge", "permanent", "limit", "olderthan", "copies", "keepdeleted", "expireafter",
        "expiresin", "ttl",
    ]),
];

impl Meaning {
    fn matters(self, route: &Route, place: Place<'_>) -> bool {
        let is_option = route.takes_options_in(place);
        match self {
            Self::DryRun | Self::Condition | Self::Overwrite => route.is_write(),
            Self::Checksum => {
                let is_deletion = route.method() == Method::DELETE;
                route.is_write() && (place == Place::Query || is_deletion && is_option)
            }
            Self::Selection => is_option,
            Self::Filter => place == Place::Query,
            Self::Mode => route.is_write() && is_option && matches!(place, Place::Query | Place::Body("")),
        }
    }
}

/// A name with a well-known meaning.
#[derive(Debug, Clone, Copy)]
pub(super) struct Word {
    pub(super) text: &'static str,
    meaning: Meaning,
}

/// Returns the word that a name stands for, if that would change the meaning of a request to this route.
pub(super) fn find(spelling: &Spelling, route: &Route, place: Place<'_>) -> Option<Word> {
    let words = WORDS
        .into_iter()
        .filter(|(meaning, _)| meaning.matters(route, place))
        .flat_map(|(meaning, texts)| texts.iter().map(move |text| Word { text, meaning }));
    let exact = words.clone().find(|word| spelling.is(word.text));
    // Proxies add headers that the client cannot remove.
    if exact.is_some() || place == Place::Header {
        return exact;
    }
    words.into_iter().find(|word| spelling.resembles(word.text))
}

/// Returns true if a value asks for what the route does anyway, as in `dry_run=false`. More text may follow the value.
pub(super) fn asks_for_nothing(word: Option<Word>, value: &str, route: &Route) -> bool {
    let defaults: &[&str] = match word.map(|word| word.meaning) {
        Some(Meaning::DryRun) => &["null", "false", "0", "no"],
        Some(Meaning::Overwrite) => &["null", "true", "1", "yes"],
        _ if route.is_write() => &["null", "false"],
        // A list ignores `recursive=false` just as it ignores `recursive=true`.
        _ => &["null"],
    };
    let value = value.trim_start().trim_start_matches('"').as_bytes();
    defaults.iter().any(|default| {
        let Some((start, rest)) = value.split_at_checked(default.len()) else {
            return false;
        };
        let is_whole = rest.first().is_none_or(|next| b"\",&} \t\r\n".contains(next));
        is_whole && start.eq_ignore_ascii_case(default.as_bytes())
    })
}

/// A name without case, punctuation and the prefix `x-`.
#[derive(Debug, Clone)]
pub(super) struct Spelling(String);

impl Spelling {
    pub(super) fn of(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        let letters = name.trim_start_matches("x-").chars();
        Self(letters.filter(|letter| letter.is_alphanumeric()).collect())
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn is(&self, word: &str) -> bool {
        self.0 == word
    }

    /// Returns true if this is the word, or the word with one typo.
    pub(super) fn resembles(&self, word: &str) -> bool {
        if word.len() < MIN_LENGTH_FOR_TYPOS {
            return self.is(word);
        }
        differ_by_one_typo_at_most(self.0.as_bytes(), word.as_bytes())
    }
}

/// A typo is a missing, an additional or a wrong letter, or two swapped ones. Unlike a general edit distance, this
/// allocates nothing, which matters for a body with a million names.
fn differ_by_one_typo_at_most(one: &[u8], other: &[u8]) -> bool {
    if one.len().abs_diff(other.len()) > 1 {
        return false;
    }
    let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    match (&one[common..], &other[common..]) {
        ([], _) | (_, []) => true,
        ([a, b, rest @ ..], [c, d, other_rest @ ..]) if a == d && b == c && rest == other_rest => true,
        (one @ [_, rest @ ..], other @ [_, other_rest @ ..]) => {
            rest == other_rest || rest == other || one == other_rest
        }
    }
}
