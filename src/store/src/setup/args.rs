//! The command line of `store join`.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Subcommand;
use zephyrfs_runtime::size::parse_rate;

use crate::args::{address, duration, monthly_traffic, size};

/// The value that removes an earlier setting.
const NONE: &str = "none";

const EXIT_CODES: &str = "\
Exit codes:
  0  the node runs, and others reach it
  1  a problem on this machine
  2  invalid arguments, or the invitation was refused
  3  the node runs, but others cannot reach it
  4  no coordinator answers";

#[derive(Debug, Subcommand)]
pub(crate) enum SetupCommand {
    /// Join a network with a disk, and install a service that runs the node
    ///
    /// Repeat it to change limits, or to add or replace a disk. Options that you omit keep their values, and `none` removes one.
    #[command(allow_missing_positional = true, after_help = EXIT_CODES)]
    Join(JoinArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct JoinArgs {
    /// The line from `coordinator node invite`, or - to read it from standard input [default: the earlier one]
    pub(super) invitation: Option<String>,
    /// Directory on the disk, such as /mnt/disk. The node uses its folder `zephyrfs`
    #[arg(value_name = "DIR")]
    pub(super) disk: PathBuf,
    /// Maximum total size of the chunks on all disks, such as 500GB [default: the free space]
    #[arg(long, value_name = "SIZE", value_parser = or_none(size))]
    max_size: Option<String>,
    /// Maximum rate at which the node sends, such as 500kB/s or 4Mbit/s [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = or_none(parse_rate))]
    upload_rate: Option<String>,
    /// Maximum rate at which the node receives, such as 2MB/s or 16Mbit/s [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = or_none(parse_rate))]
    download_rate: Option<String>,
    /// Maximum traffic in a calendar month, sent and received together, such as 200GB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = or_none(monthly_traffic))]
    monthly_traffic: Option<String>,
    /// Time for which this machine may be off or asleep before its chunks are copied elsewhere, such as 16h or 3d
    #[arg(long, value_name = "TIME", value_parser = or_none(duration))]
    away_for: Option<String>,
    /// Address to listen on, such as 0.0.0.0:9001 [default: port 9000 on all addresses]
    #[arg(long, value_name = "ADDRESS", value_parser = or_none(str::parse::<SocketAddr>))]
    listen: Option<String>,
    /// Host and port at which others reach this node [default: the node finds its addresses itself]
    #[arg(long, value_name = "HOST:PORT", value_parser = or_none(address))]
    advertise: Option<String>,
    /// Accept a directory on the disk of the operating system
    #[arg(long)]
    pub(super) system_disk: bool,
    /// Stop expecting a disk that is gone for good
    #[arg(long, value_name = "DIR", conflicts_with = "foreground")]
    pub(super) forget: Vec<PathBuf>,
    /// Run the node in this terminal instead of installing a service. Needs neither root nor systemd
    #[arg(long, requires = "invitation")]
    pub(crate) foreground: bool,
}

impl JoinArgs {
    /// Returns the options that the node has too, each with its new value; `None` removes it.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let options = [
            ("max-size", &self.max_size),
            ("upload-rate", &self.upload_rate),
            ("download-rate", &self.download_rate),
            ("monthly-traffic", &self.monthly_traffic),
            ("away-for", &self.away_for),
            ("listen", &self.listen),
            ("advertise", &self.advertise),
        ];
        options.into_iter().filter_map(|(option, value)| {
            let value = value.as_deref()?;
            Some((option, (value != NONE).then_some(value)))
        })
    }

    /// Returns those options as arguments of the node.
    pub(super) fn node_options(&self) -> impl Iterator<Item = OsString> {
        self.changes()
            .filter_map(|(option, value)| Some(format!("--{option}={}", value?).into()))
    }
}

/// Checks a value as the node will, and keeps its text.
fn or_none<T, E>(parse: impl Fn(&str) -> Result<T, E> + Clone) -> impl Fn(&str) -> Result<String, E> + Clone {
    move |text| {
        let text = text.trim();
        if text != NONE {
            parse(text)?;
        }
        Ok(text.to_owned())
    }
}
