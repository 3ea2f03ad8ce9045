//! The valid values of settings.
#![expect(missing_docs, reason = "the names of units and limits say all")]

use std::time::Duration;

/// Value type of a setting. Limits are inclusive.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// `true` or `false`; `yes`, `no`, `on` and `off` are accepted as text.
    Boolean,
    /// TCP port; 0 picks a free one.
    Port,
    /// Non-negative integer.
    Count { min: u64, max: u64 },
    /// Number of bytes.
    Bytes { min: u64, max: u64 },
    /// Fraction.
    Ratio { min: f64, max: f64 },
    /// Duration.
    Duration { min: Duration, max: Duration },
    /// File system path.
    Path,
    /// Name that is also valid as a host.
    Name,
    /// PostgreSQL URL; a secret.
    DatabaseUrl,
    /// Password; a secret.
    Password,
    /// One of several words. Each accepted word is paired with its canonical one.
    Choice(&'static [(&'static str, &'static str)]),
    /// IP address.
    IpAddress,
    /// One `host:port`.
    Address,
    /// List of `host:port`, in YAML or separated by commas.
    Addresses,
    /// CORS origins, as a YAML list or separated by commas: only `*`, or any number of `scheme://host[:port]`.
    CorsOrigins,
    /// List of IP addresses, in YAML or separated by commas.
    IpAddresses,
    /// List of IP addresses, networks such as `10.0.0.0/8`, or `*`, in YAML or separated by commas.
    Networks,
    /// List of host names or `*`, in YAML or separated by commas.
    HostNames,
    /// URL of an OpenID Connect provider: `https://`, or `http://` on this host.
    Issuer,
    /// URL of a server, without credentials.
    ServerUrl,
    /// Directory, or URL of an S3 bucket.
    BackupLocation,
    /// Visible ASCII characters without spaces.
    Word,
}

pub const KIB: u64 = 1 << 10;
pub const MIB: u64 = 1 << 20;
pub const GIB: u64 = 1 << 30;
pub const TIB: u64 = 1 << 40;
/// Limit of sizes. They are transmitted as signed 64-bit integers, and sums of a few of them must not overflow.
pub const EIB: u64 = 1 << 60;
pub const BILLION: u64 = 1_000_000_000;
pub const MINUTE: Duration = Duration::from_mins(1);
pub const HOUR: Duration = Duration::from_hours(1);
pub const DAY: Duration = Duration::from_hours(24);
pub const MONTH: Duration = Duration::from_hours(30 * 24);
pub const YEARS: Duration = Duration::from_hours(10 * 365 * 24);

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub const fn duration(min: Duration, max: Duration) -> Kind {
    Kind::Duration { min, max }
}

pub const fn bytes(min: u64, max: u64) -> Kind {
    Kind::Bytes { min, max }
}

pub const fn count(min: u64, max: u64) -> Kind {
    Kind::Count { min, max }
}
