//! The variables of the service. `store join` has a file of its own, because the package owns `store.env`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use zephyrfs_runtime::text;
use zephyrfs_server::systemd::{quote, write_if_changed};

use super::{STATE_DIR, SetupError};
use crate::disk::node_id_on;

const PACKAGE_FILE: &str = "/etc/zephyrfs/store.env";
pub(super) const FILE: &str = "/etc/zephyrfs/store-join.env";

pub(super) const DATA: &str = "STORE_DATA";
const JOIN: &str = "STORE_JOIN";

type Variables = BTreeMap<String, String>;

pub(super) struct Settings {
    package: Variables,
    /// They override those of the package.
    own: Variables,
}

impl Settings {
    pub(super) fn read() -> Result<Self, SetupError> {
        let read = |path: &Path| match text::read_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Variables::new()),
            content => Ok::<_, SetupError>(parse(&content.map_err(SetupError::at(path))?)),
        };
        Ok(Self {
            package: read(PACKAGE_FILE.as_ref())?,
            own: read(FILE.as_ref())?,
        })
    }

    /// Only root can read the file, because it has the invitation.
    pub(super) fn write(&self) -> Result<(), SetupError> {
        let mut content =
            "# Written by `store join`; repeat that command to change it. It overrides store.env.\n"
                .to_owned();
        for (name, value) in &self.own {
            content += &quote::variable(name, value)?;
        }
        write_if_changed(FILE.as_ref(), content, 0o600)?;
        Ok(())
    }

    /// Returns all variables; of two with one name, the later one counts.
    pub(super) fn variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.package.iter().chain(&self.own)
    }

    fn get(&self, name: &str) -> Option<&str> {
        let value = self.own.get(name).or_else(|| self.package.get(name))?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    /// Sets or removes the variable of an option such as `max-size`.
    pub(super) fn set(&mut self, option: &str, value: Option<&str>) {
        let name = format!("STORE_{}", option.to_uppercase().replace('-', "_"));
        match value {
            Some(value) => self.own.insert(name, value.to_owned()),
            None => self.own.remove(&name),
        };
    }

    pub(super) fn invitation(&self) -> Option<&str> {
        self.get(JOIN)
    }

    pub(super) fn disks(&self) -> Vec<PathBuf> {
        let listed = self.get(DATA).into_iter().flat_map(|list| list.split(','));
        let mut disks: Vec<_> = listed.map(PathBuf::from).collect();
        // The package's default is on the system's disk.
        disks.retain(|disk| disk != Path::new(STATE_DIR) || node_id_on(disk).is_some());
        disks
    }

    pub(super) fn set_disks(&mut self, disks: &[PathBuf]) {
        self.own.insert(DATA.to_owned(), list(disks));
    }
}

/// Returns the value of [`DATA`].
pub(super) fn list(disks: &[PathBuf]) -> String {
    let names: Vec<_> = disks.iter().map(|disk| disk.to_string_lossy()).collect();
    names.join(",")
}

/// Reads the lines of an `EnvironmentFile=`. Values do not continue on further lines.
fn parse(content: &str) -> Variables {
    let lines = content.lines().map(str::trim);
    lines
        .filter(|line| !line.starts_with(['#', ';']))
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_owned(), unquote(value.trim())))
        .collect()
}

fn unquote(value: &str) -> String {
    let between = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    if let Some(literal) = between('\'') {
        return literal.to_owned();
    }
    let mut characters = between('"').unwrap_or(value).chars();
    let mut text = String::new();
    while let Some(character) = characters.next() {
        match character {
            '\\' => text.extend(characters.next()),
            other => text.push(other),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use zephyrfs_server::systemd::quote;

    use super::parse;

    #[test]
    fn written_and_edited_lines_are_read() {
        let path = r#"/mnt/a "b" $c\d 100%"#;
        let content = quote::variable("A", path).unwrap() + "#B=1\r\n C = 2TB \r\nD='x y'\nE=1\nE=2";
        let variables = parse(&content);
        let found: Vec<_> = variables
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .collect();
        assert_eq!(found, [("A", path), ("C", "2TB"), ("D", "x y"), ("E", "2")]);
    }
}
