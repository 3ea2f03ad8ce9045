//! The sentences for answers and problems. Nothing here decides anything.

mod answers;
mod backups;
mod problems;
mod replicas;
mod watched;

use crate::units::Millis;

pub use problems::describe_links;
pub(super) use watched::utc;

/// Returns a text such as "1 node" or "2 nodes".
fn counted(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

/// Returns a duration in its largest unit, rounded up, such as "3 days".
pub(crate) fn span(length: Millis) -> String {
    let seconds = length.get().div_ceil(1_000);
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let unit = units.into_iter().find(|(size, _)| seconds >= 2 * size);
    let (size, name) = unit.unwrap_or((1, "second"));
    counted(seconds.div_ceil(size), name)
}

/// Joins the first names, and counts the others.
pub fn first_names(names: &[impl ToString]) -> String {
    const SHOWN: usize = 5;
    let mut shown: Vec<String> = names.iter().take(SHOWN).map(ToString::to_string).collect();
    shown.sort();
    join_with_rest(&shown, names.len())
}

fn join_with_rest(shown: &[String], total: usize) -> String {
    match total - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
