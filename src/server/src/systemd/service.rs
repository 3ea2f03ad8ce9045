//! The unit of a server. `scripts/package` fills in the same template.

use std::ffi::OsString;
use std::path::Path;

use super::{SystemdError, quote};

const TEMPLATE: &str = include_str!("service.in");

/// A hardened service of the system, with `Type=notify`.
///
/// It may write only to `/var/lib/zephyrfs-NAME`, does not see `/home`, `/root` and `/tmp`, and reads its variables from
/// `/etc/zephyrfs/NAME.env`, if that exists.
#[derive(Debug, Clone, Copy)]
pub struct Service<'a> {
    /// The unit is `zephyrfs-NAME.service`.
    pub name: &'static str,
    /// The description that `systemctl status` shows.
    pub title: &'static str,
    /// The user and group, from [`create_user`](super::create_user).
    pub user: &'static str,
    /// The path from [`install_program`](super::install_program).
    pub program: &'a Path,
    /// Every user of the machine can read them.
    pub arguments: &'a [OsString],
    /// Further lines for the section `[Service]`. They override the template.
    pub settings: &'a [String],
}

impl Service<'_> {
    /// A setting that lets the service listen on ports below 1024.
    pub const LOW_PORTS: &'static str =
        "CapabilityBoundingSet=CAP_NET_BIND_SERVICE\nAmbientCapabilities=CAP_NET_BIND_SERVICE";

    /// Returns the content of the unit file.
    ///
    /// # Errors
    /// If the program or an argument cannot be quoted.
    pub fn unit(&self) -> Result<String, SystemdError> {
        let program = self.program.file_name().unwrap_or_default();
        let mut unit = TEMPLATE
            .replace("@TITLE@", self.title)
            .replace("@PACKAGE@", &format!("zephyrfs-{}", self.name))
            .replace("@NAME@", self.name)
            .replace("@USER@", self.user)
            .replace("@PROGRAM@", &quote::line(program)?)
            // Last, because an argument may look like a placeholder.
            .replace("@COMMAND@", &quote::command(self.program, self.arguments)?);
        if !self.settings.is_empty() {
            unit.push_str(&format!("\n[Service]\n{}\n", self.settings.join("\n")));
        }
        Ok(unit)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::Service;

    #[test]
    fn placeholders_are_filled_in_except_in_arguments() {
        let service = Service {
            name: "hub",
            title: "Hub",
            user: "someone",
            program: Path::new("/usr/bin/coordinator"),
            arguments: &["@USER@".into()],
            settings: &[Service::LOW_PORTS.to_owned()],
        };
        let unit = service.unit().unwrap();
        let with_placeholder: Vec<_> = unit
            .lines()
            .filter(|line| line.matches('@').count() > 1)
            .collect();
        assert_eq!(
            with_placeholder,
            [
                r#"ExecStart="/usr/bin/coordinator" "@USER@""#,
                "SystemCallFilter=~@privileged @resources"
            ]
        );
        assert!(unit.contains("\nStateDirectory=zephyrfs-hub\n"), "{unit}");
        assert!(
            unit.ends_with("AmbientCapabilities=CAP_NET_BIND_SERVICE\n"),
            "{unit}"
        );
    }
}
