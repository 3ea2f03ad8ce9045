//! Serializer that finds the oldest version of a value.

use std::ops::Range;

use bincode::config::{Configuration, standard};
use bincode::enc::write::Writer;
use bincode::enc::{Encode, Encoder as _, EncoderImpl};
use bincode::error::EncodeError;
use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use smallvec::SmallVec;

use super::since::since;
use super::version::Version;

/// Numbers take one byte if they are small.
pub(super) const CONFIGURATION: Configuration = standard();

/// Encodes a value in the newest version, and remembers which parts did not exist in earlier ones.
pub(super) struct Encoder {
    inner: EncoderImpl<Buffer, Configuration>,
    /// Oldest version that has all variants of the value, and all fields with other values than the default.
    needed: Version,
    /// Fields with default values that the first version does not have.
    defaults: SmallVec<[(Version, Range<usize>); 8]>,
}

struct Buffer(Vec<u8>);

impl Writer for Buffer {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        // Most numbers take one byte, which needs no call of `memcpy`.
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }
}

impl Encoder {
    /// Appends to the buffer.
    pub(super) fn new(buffer: Vec<u8>) -> Self {
        Self {
            inner: EncoderImpl::new(Buffer(buffer), CONFIGURATION),
            needed: Version::FIRST,
            defaults: SmallVec::new(),
        }
    }

    /// Removes what the oldest possible version does not have.
    pub(super) fn finish(self) -> (Version, Vec<u8>) {
        let Self {
            inner,
            needed: version,
            mut defaults,
        } = self;
        let Buffer(mut bytes) = inner.into_writer();
        defaults.retain(|(since, _)| *since > version);
        // The ranges may contain each other.
        defaults.sort_unstable_by_key(|(_, range)| (range.start, std::cmp::Reverse(range.end)));
        let (mut kept, mut position) = (0, 0);
        for (_, Range { start, end }) in defaults {
            if start > position {
                if kept < position {
                    bytes.copy_within(position..start, kept);
                }
                kept += start - position;
            }
            position = position.max(end);
        }
        bytes.drain(kept..position);
        (version, bytes)
    }

    #[inline]
    fn position(&mut self) -> usize {
        self.inner.writer().0.len()
    }

    fn put(&mut self, value: impl Encode) -> Result<(), EncodeError> {
        value.encode(&mut self.inner)
    }

    /// Encodes a part of a value that exists since a version.
    #[inline]
    fn part(
        &mut self,
        since: Version,
        encode: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        if since == Version::FIRST {
            return encode(self);
        }
        let start = self.position();
        encode(self)?;
        let end = self.position();
        if self.inner.writer().0[start..end].iter().all(|byte| *byte == 0) {
            self.defaults.push((since, start..end));
        } else {
            self.needed = self.needed.max(since);
        }
        Ok(())
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), EncodeError> {
        self.part(since(name), |encoder| value.serialize(encoder))
    }

    /// Encodes the index of a variant. It is missing in versions in which the type was not an enum yet.
    #[inline]
    fn variant(&mut self, enumeration: &str, index: u32, variant: &str) -> Result<(), EncodeError> {
        self.needed = self.needed.max(since(variant));
        self.part(since(enumeration), |encoder| encoder.put(index))
    }

    #[inline]
    fn length(&mut self, length: Option<usize>) -> Result<(), EncodeError> {
        let length = length.ok_or(EncodeError::Other("a list of unknown length"))?;
        self.put(length)
    }
}

/// Implements methods that encode a number.
macro_rules! numbers {
    ($($method:ident: $type:ty,)+) => {
        $(#[inline] fn $method(self, value: $type) -> Result<(), EncodeError> {
            self.put(value)
        })+
    };
}

impl Serializer for &mut Encoder {
    type Ok = ();
    type Error = EncodeError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers! {
        serialize_bool: bool,
        serialize_i8: i8,
        serialize_i16: i16,
        serialize_i32: i32,
        serialize_i64: i64,
        serialize_i128: i128,
        serialize_u8: u8,
        serialize_u16: u16,
        serialize_u32: u32,
        serialize_u64: u64,
        serialize_u128: u128,
        serialize_f32: f32,
        serialize_f64: f64,
        serialize_char: char,
        serialize_str: &str,
        serialize_bytes: &[u8],
    }

    #[inline]
    fn serialize_none(self) -> Result<(), EncodeError> {
        self.put(0_u8)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), EncodeError> {
        self.put(1_u8)?;
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), EncodeError> {
        Ok(())
    }

    fn serialize_unit_struct(self, _name: &'static str) -> Result<(), EncodeError> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<(), EncodeError> {
        self.variant(name, index, variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _name: &'static str,
        value: &T,
    ) -> Result<(), EncodeError> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), EncodeError> {
        self.variant(name, index, variant)?;
        value.serialize(self)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, EncodeError> {
        self.length(length)?;
        Ok(self)
    }

    fn serialize_tuple(self, _length: usize) -> Result<Self, EncodeError> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _name: &'static str, _length: usize) -> Result<Self, EncodeError> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _length: usize,
    ) -> Result<Self, EncodeError> {
        self.variant(name, index, variant)?;
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, EncodeError> {
        self.length(length)?;
        Ok(self)
    }

    #[inline]
    fn serialize_struct(self, _name: &'static str, _length: usize) -> Result<Self, EncodeError> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _length: usize,
    ) -> Result<Self, EncodeError> {
        self.variant(name, index, variant)?;
        Ok(self)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements a trait for the elements of lists and tuples.
macro_rules! elements {
    ($($trait:ident::$method:ident,)+) => {
        $(impl $trait for &mut Encoder {
            type Ok = ();
            type Error = EncodeError;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), EncodeError> {
                value.serialize(&mut **self)
            }

            fn end(self) -> Result<(), EncodeError> {
                Ok(())
            }
        })+
    };
}

elements! {
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field,
}

/// Implements a trait for named fields.
macro_rules! fields {
    ($($trait:ident,)+) => {
        $(impl $trait for &mut Encoder {
            type Ok = ();
            type Error = EncodeError;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), EncodeError> {
                self.field(name, value)
            }

            fn end(self) -> Result<(), EncodeError> {
                Ok(())
            }
        })+
    };
}

fields! {
    SerializeStruct,
    SerializeStructVariant,
}

impl SerializeMap for &mut Encoder {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), EncodeError> {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), EncodeError> {
        value.serialize(&mut **self)
    }

    fn end(self) -> Result<(), EncodeError> {
        Ok(())
    }
}
