//! The window: each release works with the programs of the one before, and refuses older ones.
//!
//! Only our own programs are judged. Other nodes and clients follow the documented protocol, which has no window.

use std::collections::BTreeMap;
use std::fmt;

use crate::encoding::Version;
use crate::row::capability::{HOST, RELEASE, TICKET_SIZES};

/// The oldest release whose programs work with this one.
pub const OLDEST_RELEASE: Release = Release(0, 20);
/// Its data version, by which replicas recognize each other's age.
pub(crate) const OLDEST_DATA_VERSION: Version = Version(17);

/// Our clients by the name in their user agent, each with its first release. Anything earlier is another program of that name.
const CLIENTS: [(&str, Release); 2] = [("coordinator", Release(0, 7)), ("gateway", Release(0, 18))];

/// The major and minor number of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(u32, u32);

impl Release {
    /// Parses a version such as `0.20.1`.
    fn parse(version: &str) -> Option<Self> {
        let mut numbers = version.splitn(3, '.').map(|number| number.parse().ok());
        let major = numbers.next()??;
        let minor = numbers.next()??;
        let _patch = numbers.next()??;
        Some(Self(major, minor))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// The refusal of a program that is older than [`OLDEST_RELEASE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TooOld {
    /// The command line or a gateway.
    #[error(
        "this `{program}` of release {release} is too old for the cluster; install release {OLDEST_RELEASE} or later"
    )]
    Client {
        /// Name of the binary.
        program: &'static str,
        /// The release that it has named.
        release: Release,
    },
    /// A storage node.
    #[error(
        "this `store` is too old for the cluster; install release {OLDEST_RELEASE} or later, and start it on the same disks, \
         because the network may still need their chunks"
    )]
    Node,
}

/// Judges a caller by its user agent, such as `gateway/0.19.0`.
///
/// # Errors
/// [`TooOld`].
pub fn check_client(user_agent: &str) -> Result<(), TooOld> {
    let outdated = CLIENTS.into_iter().find_map(|(program, first)| {
        let release = Release::parse(user_agent.strip_prefix(program)?.strip_prefix('/')?)?;
        (first..OLDEST_RELEASE)
            .contains(&release)
            .then_some(TooOld::Client { program, release })
    });
    outdated.map_or(Ok(()), Err)
}

/// Judges a storage node by its capabilities, because its calls name no program.
///
/// `store` names its release since 0.20. Since 0.18, it has a capability that the protocol does not offer to other nodes. Earlier
/// ones look like any other node, and are served like one.
///
/// # Errors
/// [`TooOld`].
pub fn check_node(capabilities: &BTreeMap<String, String>) -> Result<(), TooOld> {
    let is_ours = capabilities.contains_key(TICKET_SIZES) && capabilities.contains_key(HOST);
    let is_old = |version: &String| Release::parse(version).is_some_and(|release| release < OLDEST_RELEASE);
    if is_ours && capabilities.get(RELEASE).is_none_or(is_old) {
        return Err(TooOld::Node);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{check_client, check_node};

    #[test]
    fn only_our_clients_before_the_window_are_refused() {
        for old in ["coordinator/0.19.2", "coordinator/0.7.0", "gateway/0.18.0"] {
            assert!(check_client(old).is_err(), "{old}");
        }
        for accepted in [
            concat!("coordinator/", env!("CARGO_PKG_VERSION")),
            "gateway/0.20.0",
            "gateway/1.0.0",
            "gateway/0.1.0",
            "gateway/0.19",
            "gateway/0.19.0 (other)",
            "my-gateway/0.19.0",
            "curl/0.19.0",
            "grpc-go/1.58.3",
            "",
        ] {
            assert_eq!(check_client(accepted), Ok(()), "{accepted}");
        }
    }

    #[test]
    fn only_our_nodes_before_the_window_are_refused() {
        let documented =
            "chunks-http host incarnation registration tickets verifies shards ticket-trees follows-cluster";
        let store_0_18 = "chunks-http host incarnation registration tickets verifies ticket-sizes";
        for (keys, release, is_refused) in [
            (store_0_18, None, true),
            (store_0_18, Some("0.19.0"), true),
            (store_0_18, Some("0.20.0"), false),
            (store_0_18, Some("0.21.0-rc.1"), false),
            (documented, None, false),
            (documented, Some("0.1.0"), false),
            ("version zone", None, false),
        ] {
            let pairs = keys
                .split(' ')
                .map(|key| (key, "1"))
                .chain(release.map(|release| ("release", release)));
            let capabilities = pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            assert_eq!(check_node(&capabilities).is_err(), is_refused, "{capabilities:?}");
        }
    }
}
