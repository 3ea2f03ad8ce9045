//! Addresses that simulated nodes report. Nothing listens there: nodes only simulate copying.

use std::str::FromStr;

/// Position of a node in the fleet, from which its address is built.
#[derive(Clone, Copy, Debug)]
pub struct Position<'a> {
    /// The node's id.
    pub id: &'a str,
    /// The zone's number, from 1.
    pub zone: usize,
    /// The rack's number in its zone, from 1.
    pub rack: usize,
    /// The host's number in its rack, from 1.
    pub host: usize,
    /// Number of racks per zone.
    pub racks: usize,
    /// The node's number in the fleet, from 1.
    pub number: usize,
}

/// A pattern for addresses with the placeholders `{id}`, `{zone}`, `{rack}`, `{host}` and `{number}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressTemplate(String);

/// Reason why a template is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The placeholder is unknown.
    #[error("unknown placeholder {{{0}}}; use {{id}}, {{zone}}, {{rack}}, {{host}} or {{number}}")]
    Unknown(String),
    /// An opening brace has no closing brace.
    #[error("a '{{' has no matching '}}'")]
    Unclosed,
    /// Several nodes would get the same address.
    #[error(
        "several nodes would get the same address; use {{id}}, {{number}}, or all of {{zone}}, {{rack}} and {{host}}"
    )]
    Shared,
}

impl FromStr for AddressTemplate {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Self, TemplateError> {
        let mut found = Vec::new();
        let mut rest = text;
        while let Some((_, after)) = rest.split_once('{') {
            let (name, tail) = after.split_once('}').ok_or(TemplateError::Unclosed)?;
            if !["id", "zone", "rack", "host", "number"].contains(&name) {
                return Err(TemplateError::Unknown(name.to_owned()));
            }
            found.push(name);
            rest = tail;
        }
        let has = |name| found.contains(&name);
        if has("id") || has("number") || (has("zone") && has("rack") && has("host")) {
            Ok(AddressTemplate(text.to_owned()))
        } else {
            Err(TemplateError::Shared)
        }
    }
}

impl AddressTemplate {
    /// Returns the address of the node at `position`.
    #[must_use]
    pub fn address(&self, position: Position<'_>) -> String {
        self.0
            .replace("{id}", position.id)
            .replace("{zone}", &position.zone.to_string())
            .replace("{rack}", &position.rack.to_string())
            .replace("{host}", &position.host.to_string())
            .replace("{number}", &position.number.to_string())
    }
}

/// Number of hosts per value of the third octet.
const HOSTS_PER_OCTET: usize = 250;

/// Returns `10.zone.rack.host:7000`. A rack with more than 250 hosts continues at further third octets, past those of
/// the other racks, so that addresses stay valid and unique.
#[must_use]
pub fn default_address(position: Position<'_>) -> String {
    let Position {
        zone,
        rack,
        host,
        racks,
        id: _,
        number: _,
    } = position;
    let third = rack + racks * ((host - 1) / HOSTS_PER_OCTET);
    let fourth = (host - 1) % HOSTS_PER_OCTET + 1;
    format!("10.{zone}.{third}.{fourth}:7000")
}

#[cfg(test)]
mod tests {
    use super::{AddressTemplate, Position, TemplateError, default_address};

    const POSITION: Position<'_> = Position {
        id: "fleet-0007",
        zone: 2,
        rack: 3,
        host: 1,
        racks: 4,
        number: 7,
    };

    #[test]
    fn default_address_is_private_and_valid_for_large_racks() {
        assert_eq!(default_address(POSITION), "10.2.3.1:7000");
        assert_eq!(
            default_address(Position {
                host: 251,
                ..POSITION
            }),
            "10.2.7.1:7000"
        );
    }

    #[test]
    fn template_placeholders_are_replaced() {
        let template: AddressTemplate = "{id}.z{zone}.example:70{number}".parse().unwrap();
        assert_eq!(template.address(POSITION), "fleet-0007.z2.example:707");
    }

    #[test]
    fn template_without_unique_or_valid_placeholders_is_rejected() {
        assert_eq!("host:7000".parse::<AddressTemplate>(), Err(TemplateError::Shared));
        assert_eq!(
            "z{zone}:7000".parse::<AddressTemplate>(),
            Err(TemplateError::Shared)
        );
        assert_eq!(
            "{name}:1".parse::<AddressTemplate>(),
            Err(TemplateError::Unknown("name".to_owned()))
        );
        assert_eq!("{id:1".parse::<AddressTemplate>(), Err(TemplateError::Unclosed));
    }
}
