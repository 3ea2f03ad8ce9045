//! Declares each setting once. [`section!`](crate::section) makes it a field, and a row of the table from which the loader, the flags
//! and the reference are built.

pub mod kind;

pub use kind::Kind;

/// Declares a struct, and its rows as `SETTINGS`. The comment of a field is its description for users.
///
/// A second block, `derived`, has fields that are no settings of the section. With it, the struct also implements `Default`.
#[macro_export]
macro_rules! section {
    (
        $(#[$outer:meta])* $vis:vis struct $name:ident($section:literal) {
            $(#[doc = $meaning:literal] $(#[$inner:meta])* $field:ident: $type:ty = $setting:expr,)*
        } $($(#[$doc:meta])* $other:ident: $other_type:ty,)*
    ) => {
        #[derive(Debug, Clone, PartialEq, serde::Deserialize)]
        $(#[$outer])*
        #[serde(deny_unknown_fields)]
        $vis struct $name {
            $(#[doc = $meaning] $(#[$inner])* $vis $field: $type,)*
            $($(#[$doc])* #[serde(skip)] $vis $other: $other_type,)*
        }

        impl $name {
            /// Rows of the table of settings.
            $vis const SETTINGS: &[$crate::settings::Setting] =
                &[$($setting.named(concat!($section, ".", stringify!($field)), $meaning)),*];
        }
    };
    (
        $(#[$outer:meta])* $vis:vis struct $name:ident($section:literal) {
            $(#[doc = $meaning:literal] $field:ident: $type:ty = $setting:expr,)*
        } derived {
            $($(#[$doc:meta])* $other:ident: $other_type:ty = $value:expr,)*
        }
    ) => {
        $crate::section! {
            $(#[$outer])* #[serde(default)]
            $vis struct $name($section) { $(#[doc = $meaning] $field: $type = $setting,)* }
            $($(#[$doc])* $other: $other_type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $setting.typed_default(),)* $($other: $value,)* }
            }
        }
    };
}

/// Row of the table of settings.
#[derive(Debug)]
pub struct Setting {
    /// Dotted key, such as `grpc.port`.
    pub key: &'static str,
    /// Value if no source sets it.
    pub default: DefaultValue,
    /// Value type with its limits.
    pub kind: Kind,
    /// Environment variable that sets it.
    pub env: Option<&'static str>,
    /// Command line flag that sets it, without dashes.
    pub flag: Option<&'static str>,
    /// One-line description for the help and the reference.
    pub meaning: &'static str,
}

/// Default of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultValue {
    /// Fixed value as text.
    Text(&'static str),
    /// Determined when the configuration is loaded; contains a description for the reference.
    Derived(&'static str),
    /// Not set.
    Unset,
}

/// Returns a setting with a fixed default.
pub const fn default(text: &'static str, kind: Kind) -> Setting {
    Setting {
        default: DefaultValue::Text(text),
        ..optional(kind)
    }
}

/// Returns a setting without a default.
pub const fn optional(kind: Kind) -> Setting {
    Setting {
        key: "",
        default: DefaultValue::Unset,
        kind,
        env: None,
        flag: None,
        meaning: "",
    }
}

impl Setting {
    /// Marks the default as determined at load time, as described by `how`.
    pub const fn derived(mut self, how: &'static str) -> Self {
        self.default = DefaultValue::Derived(how);
        self
    }

    /// Adds an environment variable.
    pub const fn env(mut self, variable: &'static str) -> Self {
        self.env = Some(variable);
        self
    }

    /// Adds a command line flag.
    pub const fn flag(mut self, flag: &'static str) -> Self {
        self.flag = Some(flag);
        self
    }

    /// Sets a key that differs from the name of the field.
    pub const fn key(mut self, key: &'static str) -> Self {
        self.key = key;
        self
    }

    /// Adds the description, and the key unless there is one.
    pub const fn named(mut self, key: &'static str, meaning: &'static str) -> Self {
        self.meaning = meaning.trim_ascii();
        if self.key.is_empty() { self.key(key) } else { self }
    }

    /// Returns the default of a number, boolean or duration. The loader rejects invalid defaults.
    pub fn typed_default<T: serde::de::DeserializeOwned + Default>(&self) -> T {
        let value = match (self.default, self.kind) {
            (DefaultValue::Text(text), Kind::Duration { .. }) => {
                serde_json::to_value(crate::duration::parse(text))
            }
            (DefaultValue::Text(text), _) => text.parse(),
            _ => return T::default(),
        };
        value.and_then(serde_json::from_value).unwrap_or_default()
    }
}
