//! Conversion between the types of the service and those on the wire.

/// Like `From`, which this crate cannot implement for two types of other crates.
pub(crate) trait Convert<T> {
    fn convert(value: T) -> Self;
}

/// Like `Into`.
pub(crate) trait Converted: Sized {
    fn converted<T: Convert<Self>>(self) -> T {
        T::convert(self)
    }
}

impl<T> Converted for T {}
