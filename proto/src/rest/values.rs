//! Integers, objects and lists in requests.

use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Unexpected, Visitor};

/// A 64-bit integer in any JSON notation. `5`, `5.0` and `5e0` are the same JSON number, and some clients can only
/// write the second form.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct WholeNumber(pub i64);

/// 2^63, the first number above the range.
const LIMIT: f64 = 9_223_372_036_854_775_808.0;

impl<'de> Deserialize<'de> for WholeNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_i64(WholeNumberVisitor).map(Self)
    }
}

struct WholeNumberVisitor;

impl Visitor<'_> for WholeNumberVisitor {
    type Value = i64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number of 64 bits")
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<i64, E> {
        Ok(number)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<i64, E> {
        i64::try_from(number).map_err(|_| E::invalid_value(Unexpected::Unsigned(number), &self))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<i64, E> {
        if number.fract() == 0.0 && (-LIMIT..LIMIT).contains(&number) {
            Ok(number as i64)
        } else {
            Err(E::invalid_value(Unexpected::Float(number), &self))
        }
    }
}

/// A JSON object. Without this wrapper, serde also accepts an array with the fields of a struct in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Object<T>(pub T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor(PhantomData)).map(Self)
    }
}

/// Reads null like an empty list. Programs in Go send it for a list without items.
pub(super) fn null_or_list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

struct ObjectVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map))
    }
}

#[cfg(test)]
mod tests {
    use super::WholeNumber;

    #[test]
    fn all_notations_of_an_integer_are_valid() {
        for (text, expected) in [
            ("5", 5),
            ("-5", -5),
            ("5.0", 5),
            ("5e3", 5_000),
            ("-0", 0),
            ("-0.0", 0),
            ("9223372036854775807", i64::MAX),
            ("-9223372036854775808", i64::MIN),
            ("-9223372036854775808.0", i64::MIN),
        ] {
            assert_eq!(
                serde_json::from_str::<WholeNumber>(text).unwrap(),
                WholeNumber(expected),
                "{text}"
            );
        }
    }

    #[test]
    fn other_values_are_rejected() {
        for text in [
            "5.5",
            "9223372036854775808",
            "9223372036854775808.0",
            "-9223372036854775809.0e1",
            "1e300",
            "\"5\"",
            "true",
            "null",
            "[]",
        ] {
            let error = serde_json::from_str::<WholeNumber>(text)
                .expect_err(text)
                .to_string();
            assert!(error.contains("expected a whole number of 64 bits"), "{error}");
        }
    }
}
