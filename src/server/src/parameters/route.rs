//! The declaration of a route.

use std::fmt;

use axum::http::Method;

use super::words::Spelling;

/// Place of a name in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place<'t> {
    /// A header.
    Header,
    /// A parameter of the query.
    Query,
    /// A field of the object, or of the list's entries, with this name. The name is empty for the body itself.
    Body(&'t str),
}

/// A route with the names that it reads.
#[derive(Debug, Clone)]
pub struct Route {
    method: Method,
    path: String,
    is_write: bool,
    has_strict_query: bool,
    is_report: bool,
    names: Vec<Declared>,
    /// Objects in the body whose field names the client chooses, such as metadata.
    maps: Vec<String>,
}

/// A name that a route reads.
#[derive(Debug, Clone)]
pub(super) struct Declared {
    place: OwnedPlace,
    name: String,
    spelling: Spelling,
}

#[derive(Debug, Clone)]
enum OwnedPlace {
    Header,
    Query,
    Body(String),
}

impl Declared {
    fn place(&self) -> Place<'_> {
        match &self.place {
            OwnedPlace::Header => Place::Header,
            OwnedPlace::Query => Place::Query,
            OwnedPlace::Body(parent) => Place::Body(parent),
        }
    }
}

impl fmt::Display for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.place() {
            Place::Header => write!(f, "the header `{name}`"),
            Place::Query => write!(f, "`{name}` in the query"),
            Place::Body("") => write!(f, "`{name}` in the body"),
            Place::Body(parent) => write!(f, "`{name}` in `{parent}` of the body"),
        }
    }
}

impl Route {
    /// Declares a route that reads no parameters. `path` is its pattern in the router.
    pub fn new(method: Method, path: &str) -> Self {
        Self {
            is_write: !method.is_safe(),
            method,
            path: path.to_owned(),
            has_strict_query: false,
            is_report: false,
            names: Vec::new(),
            maps: Vec::new(),
        }
    }

    /// Adds names that the route reads.
    #[must_use]
    pub fn with(mut self, place: Place<'_>, names: &[&str]) -> Self {
        for name in names {
            self.names.push(Declared {
                place: match place {
                    Place::Header => OwnedPlace::Header,
                    Place::Query => OwnedPlace::Query,
                    Place::Body(parent) => OwnedPlace::Body(parent.to_owned()),
                },
                name: (*name).to_owned(),
                spelling: Spelling::of(name),
            });
        }
        self
    }

    /// Permits any field in the object with this name.
    #[must_use]
    pub fn with_map(mut self, name: &str) -> Self {
        self.maps.push(name.to_owned());
        self
    }

    /// Refuses every unknown query parameter. This is for routes at which any of them may be meant as a restriction.
    #[must_use]
    pub const fn with_strict_query(mut self) -> Self {
        self.has_strict_query = true;
        self
    }

    /// Marks a route that changes nothing, although its method is not `GET`.
    #[must_use]
    pub const fn into_read(mut self) -> Self {
        self.is_write = false;
        self
    }

    /// Marks a route whose body describes its sender. There, a field such as `version` asks for nothing.
    #[must_use]
    pub const fn into_report(mut self) -> Self {
        self.is_report = true;
        self
    }

    /// Returns the HTTP method.
    pub const fn method(&self) -> &Method {
        &self.method
    }

    /// Returns the pattern in the router.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the names that the route reads from the query.
    pub fn query_names(&self) -> impl Iterator<Item = &str> {
        self.names
            .iter()
            .filter(|declared| declared.place() == Place::Query)
            .map(|declared| declared.name.as_str())
    }

    pub(super) const fn is_write(&self) -> bool {
        self.is_write
    }

    pub(super) const fn has_strict_query(&self) -> bool {
        self.has_strict_query
    }

    /// Returns true if the names in a place are instructions to the route, rather than data or the business of a proxy.
    pub(super) fn takes_options_in(&self, place: Place<'_>) -> bool {
        match place {
            Place::Header => false,
            Place::Query => true,
            Place::Body(parent) => !self.is_report && (parent.is_empty() || self.has_object(parent)),
        }
    }

    fn has_object(&self, name: &str) -> bool {
        self.names
            .iter()
            .any(|declared| declared.place() == Place::Body(name))
    }

    pub(super) fn reads(&self, place: Place<'_>, name: &str) -> bool {
        if let Place::Body(parent) = place
            && self.maps.iter().any(|map| map == parent)
        {
            return true;
        }
        self.names.iter().any(|declared| {
            let is_same = match place {
                Place::Header => declared.name.eq_ignore_ascii_case(name),
                Place::Query | Place::Body(_) => declared.name == name,
            };
            is_same && declared.place() == place
        })
    }

    pub(super) fn reads_word(&self, word: &str) -> bool {
        self.names.iter().any(|declared| declared.spelling.is(word))
    }

    /// Returns the declared name that a client probably meant by an unknown one.
    pub(super) fn intended(&self, place: Place<'_>, spelling: &Spelling) -> Option<&Declared> {
        if !self.takes_options_in(place) {
            return None;
        }
        let can_be_confused = |declared: &&Declared| match (place, declared.place()) {
            // Objects have fields in common: a client may repeat the `file_id` of a file in each of its chunks.
            (Place::Body(parent), Place::Body(declared_parent)) => parent == declared_parent,
            (Place::Body(parent), _) => parent.is_empty(),
            _ => true,
        };
        self.names
            .iter()
            .filter(can_be_confused)
            .find(|declared| spelling.resembles(declared.spelling.as_str()))
    }
}
