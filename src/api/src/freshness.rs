//! Parses the freshness options of reads, which have the same values in both APIs.

use std::time::Duration;

use zephyrfs_core::units::AppliedIndex;
use zephyrfs_runtime::duration;
use zephyrfs_service::{Consistency, Freshness, InvalidField};

/// Maximum length of a duration or number in bytes. Meaningful values are shorter.
const MAX_LENGTH: usize = 64;

/// A request parameter. The APIs spell its name differently.
#[derive(Debug, Clone, Copy)]
pub struct Parameter<'a> {
    /// Name as the client knows it, for errors.
    pub name: &'a str,
    /// Value, if the client sent one.
    pub value: Option<&'a str>,
}

/// Parses the freshness of a read. Without parameters, it is linearizable.
///
/// # Errors
/// [`InvalidField`] with the name of the invalid parameter.
pub fn parse_freshness(
    consistency: Parameter<'_>,
    at_least: Parameter<'_>,
    max_staleness: Parameter<'_>,
) -> Result<Freshness, InvalidField> {
    let freshness = Freshness {
        consistency: parse_consistency(consistency)?,
        at_least: parse_index(at_least)?,
        max_staleness: parse_duration(max_staleness)?,
    };
    if freshness.max_staleness.is_some() && freshness.consistency != Consistency::Local {
        return Err(InvalidField::new(
            max_staleness.name,
            "requires consistency local: other reads are never stale",
        ));
    }
    Ok(freshness)
}

fn parse_consistency(Parameter { name, value }: Parameter<'_>) -> Result<Consistency, InvalidField> {
    match value {
        None | Some("linearizable") => Ok(Consistency::Linearizable),
        Some("leader") => Ok(Consistency::Leader),
        Some("local") => Ok(Consistency::Local),
        Some(_) => Err(InvalidField::new(name, "must be linearizable, leader or local")),
    }
}

fn parse_index(Parameter { name, value }: Parameter<'_>) -> Result<Option<AppliedIndex>, InvalidField> {
    let parse = |text: &str| {
        // `parse` alone would accept a plus sign.
        let is_number = text.len() <= MAX_LENGTH && text.bytes().all(|byte| byte.is_ascii_digit());
        is_number
            .then(|| text.parse().ok())
            .flatten()
            .map(AppliedIndex::new)
            .ok_or_else(|| InvalidField::new(name, "must be an applied index from an earlier response"))
    };
    value.map(parse).transpose()
}

fn parse_duration(Parameter { name, value }: Parameter<'_>) -> Result<Option<Duration>, InvalidField> {
    let parse = |text: &str| {
        (text.len() <= MAX_LENGTH)
            .then(|| duration::parse(text))
            .flatten()
            .ok_or_else(|| InvalidField::new(name, "must be a duration such as 500ms or 5s"))
    };
    value.map(parse).transpose()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zephyrfs_core::units::AppliedIndex;

    use super::{Parameter, parse_freshness};
    use zephyrfs_service::{Consistency, Freshness, InvalidField};

    fn parse(
        consistency: Option<&str>,
        at_least: Option<&str>,
        max_staleness: Option<&str>,
    ) -> Result<Freshness, InvalidField> {
        let parameter = |name, value| Parameter { name, value };
        parse_freshness(
            parameter("consistency", consistency),
            parameter("at-least", at_least),
            parameter("max-staleness", max_staleness),
        )
    }

    #[test]
    fn reads_are_linearizable_by_default() {
        assert_eq!(parse(None, None, None), Ok(Freshness::default()));
        let expected = Freshness {
            consistency: Consistency::Local,
            at_least: Some(AppliedIndex::new(12)),
            max_staleness: Some(Duration::from_millis(1_500)),
        };
        assert_eq!(parse(Some("local"), Some("12"), Some("1s 500ms")), Ok(expected));
        let leader = parse(Some("leader"), None, None).map(|freshness| freshness.consistency);
        assert_eq!(leader, Ok(Consistency::Leader));
    }

    #[test]
    fn invalid_values_are_rejected_with_the_parameter_name() {
        let long = "1".repeat(65);
        for (consistency, at_least, max_staleness, field) in [
            (Some(""), None, None, "consistency"),
            (Some("Local"), None, None, "consistency"),
            (None, Some(""), None, "at-least"),
            (None, Some("-1"), None, "at-least"),
            (None, Some("+1"), None, "at-least"),
            (None, Some("18446744073709551616"), None, "at-least"),
            (None, Some(long.as_str()), None, "at-least"),
            (Some("local"), None, Some("soon"), "max-staleness"),
            (Some("local"), None, Some(""), "max-staleness"),
            (Some("leader"), None, Some("5s"), "max-staleness"),
            (None, None, Some("5s"), "max-staleness"),
        ] {
            let error = parse(consistency, at_least, max_staleness).expect_err(field);
            assert_eq!(error.field, field);
        }
    }
}
