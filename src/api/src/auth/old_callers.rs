//! Recognizes the programs that could not read encrypted files, so that the cluster waits for them.

use axum::http::{HeaderMap, header};
use zephyrfs_service::{Identity, Service};
use zephyrfs_tls::{ClientInfo, Permission, Role};

use super::Gate;
use super::gate::identify;

/// The first release that asks for keys.
const FIRST_RELEASE: (u32, u32) = (0, 20);

/// The command line or the gateway, as its user agent names it.
#[derive(Debug, PartialEq, Eq)]
struct Program {
    is_gateway: bool,
    release: (u32, u32),
}

impl Program {
    fn parse(user_agent: &str) -> Option<Self> {
        let (name, version) = user_agent.split_once('/')?;
        let is_gateway = name == "gateway";
        if !is_gateway && name != "coordinator" {
            return None;
        }
        let mut numbers = version.split('.').map(str::parse);
        let release = (numbers.next()?.ok()?, numbers.next()?.ok()?);
        Some(Self { is_gateway, release })
    }
}

fn address_of(client: Option<&ClientInfo>) -> String {
    let address = client.and_then(|client| client.address);
    address.map_or_else(
        || "an unknown address".to_owned(),
        |address| address.ip().to_canonical().to_string(),
    )
}

impl Gate {
    /// Returns the program of a request, while the cluster waits for old ones.
    fn watched_program(&self, headers: &HeaderMap) -> Option<(Program, &Service)> {
        let service = self
            .tokens()
            .service()
            .filter(|service| service.keys.watches_callers())?;
        let program = Program::parse(headers.get(header::USER_AGENT)?.to_str().ok()?)?;
        Some((program, service))
    }

    /// Notes a user's request that comes from an old program. Other callers must not be able to keep the cluster from encrypting.
    pub(super) fn note_program(&self, identity: &Identity, client: Option<&ClientInfo>, headers: &HeaderMap) {
        let Some((program, service)) = self.watched_program(headers) else {
            return;
        };
        if program.release >= FIRST_RELEASE || identity.reach(Permission::UseKeys).is_none() {
            return;
        }
        let (major, minor) = program.release;
        // A gateway calls with the credentials and for the addresses of all its users.
        service.keys.note_old_caller(if program.is_gateway {
            format!("gateway {major}.{minor} at {}", address_of(client))
        } else {
            let address = self.address(client, headers);
            let address = address.map_or_else(|| address_of(client), |ip| ip.to_canonical().to_string());
            format!("client {major}.{minor} of {:.64} at {address}", identity.name)
        });
    }

    /// Notes a gateway that has found a public file, but could not get its key.
    pub(crate) async fn note_public_reader(&self, client: Option<&ClientInfo>, headers: &HeaderMap) {
        let Some((program, service)) = self
            .watched_program(headers)
            .filter(|(program, _)| program.is_gateway)
        else {
            return;
        };
        let (major, minor) = program.release;
        let mut description = format!("gateway {major}.{minor} at {}", address_of(client));
        if program.release >= FIRST_RELEASE {
            let identity = identify(client, self.checked_token(client, headers).await);
            let is_gateway = |identity: &Identity| identity.grants.contains(&Role::Gateway.into());
            if identity.is_ok_and(|identity| is_gateway(&identity)) {
                return;
            }
            description += " (serves public files without the role gateway)";
        }
        service.keys.note_old_caller(description);
    }
}

#[cfg(test)]
mod tests {
    use super::{FIRST_RELEASE, Program};

    #[test]
    fn only_our_programs_before_0_20_are_old() {
        for (user_agent, is_old) in [
            ("coordinator/0.19.2", Some(true)),
            ("gateway/0.9.0", Some(true)),
            ("gateway/0.20.0", Some(false)),
            ("coordinator/1.0.0", Some(false)),
            ("store/0.19.0", None),
            ("curl/0.1", None),
            ("gateway/x", None),
        ] {
            let program = Program::parse(user_agent);
            assert_eq!(
                program.map(|program| program.release < FIRST_RELEASE),
                is_old,
                "{user_agent}"
            );
        }
    }
}
