//! Refuses a parameter that would change the meaning of a request, if the route does not read it.
//!
//! Each route declares the names that it reads. Any other name is refused in two cases:
//!
//! - The route reads it in another spelling or place: `dryRun` for `dry_run`, or `force` in the query instead of the body.
//! - It has a well-known meaning, such as `at` or `dry_run`.
//!
//! The remaining names are ignored, because clients add them to bypass caches, and newer clients send more fields.

mod outline;
mod route;
#[cfg(test)]
mod tests;
mod words;

use axum::extract::MatchedPath;
use axum::http::Method;
use axum::http::request::Parts;

pub use route::{Place, Route};
use words::Spelling;

/// Maximum number of other routes that a refusal suggests.
const MAX_SUGGESTIONS: usize = 4;

/// The reason why a request is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParameterError {
    /// The route would ignore a name.
    #[error("{name:.100}: is not supported here, so the request was not carried out; {advice}")]
    Unsupported {
        /// The name as the client sent it.
        name: String,
        /// What the client can send instead.
        advice: String,
    },
    /// Parsing the body would need too much memory.
    #[error("{list:.100}: too many entries; a body of this length may have {allowed}")]
    TooManyEntries {
        /// The field that has them.
        list: String,
        /// The limit.
        allowed: u64,
    },
}

/// The declarations of all routes of an API. A route without one reads no parameters.
#[derive(Debug, Default)]
pub struct Routes(Vec<Route>);

impl FromIterator<Route> for Routes {
    fn from_iter<I: IntoIterator<Item = Route>>(routes: I) -> Self {
        Self(routes.into_iter().collect())
    }
}

impl Routes {
    /// Returns the declaration of the route that the router has matched.
    pub fn find(&self, request: &Parts) -> Option<&Route> {
        let path = request.extensions.get::<MatchedPath>()?.as_str();
        let method = match request.method {
            Method::HEAD => &Method::GET,
            _ => &request.method,
        };
        self.0
            .iter()
            .find(|route| route.path() == path && route.method() == method)
    }

    /// Checks the query and the headers.
    ///
    /// # Errors
    /// [`ParameterError::Unsupported`].
    pub fn check_head(&self, request: &Parts) -> Result<(), ParameterError> {
        let undeclared = Route::new(request.method.clone(), "");
        let route = self.find(request).unwrap_or(&undeclared);
        // No header changes which data a read returns.
        if route.is_write() {
            for (name, value) in &request.headers {
                let value = value.to_str().unwrap_or_default();
                self.check(route, Place::Header, name.as_str(), value)?;
            }
        }
        let query = request.uri.query().unwrap_or_default();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            self.check(route, Place::Query, &name, &value)?;
        }
        Ok(())
    }

    /// Checks the fields of a body, which need not be valid JSON. Its lists may have `max_entries` entries in all.
    ///
    /// # Errors
    /// [`ParameterError`].
    pub fn check_body(&self, request: &Parts, body: &str, max_entries: u64) -> Result<(), ParameterError> {
        let undeclared = Route::new(request.method.clone(), "");
        let route = self.find(request).unwrap_or(&undeclared);
        outline::walk(body, max_entries, |field| {
            self.check(route, Place::Body(field.list), field.name, field.value)
        })
    }

    fn check(&self, route: &Route, place: Place<'_>, name: &str, value: &str) -> Result<(), ParameterError> {
        if route.reads(place, name) {
            return Ok(());
        }
        let refuse = |advice| {
            let name = name.to_owned();
            Err(ParameterError::Unsupported { name, advice })
        };
        if place == Place::Query && route.has_strict_query() {
            return refuse(describe_query(route));
        }
        let spelling = Spelling::of(name);
        let word = words::find(&spelling, route, place);
        if words::asks_for_nothing(word, value, route) {
            return Ok(());
        }
        if let Some(intended) = route.intended(place, &spelling) {
            return refuse(format!("send it as {intended}"));
        }
        match word {
            Some(word) => refuse(self.suggest_routes(route, word.text)),
            None => Ok(()),
        }
    }

    /// Names routes of the same kind that read a word.
    fn suggest_routes(&self, refusing: &Route, word: &str) -> String {
        let others: Vec<String> = self
            .0
            .iter()
            .filter(|route| route.is_write() == refusing.is_write() && route.reads_word(word))
            .take(MAX_SUGGESTIONS)
            .map(|route| format!("{} {}", route.method(), route.path()))
            .collect();
        if others.is_empty() {
            return "send the request without it only if that is what you mean".to_owned();
        }
        format!("routes that support it include {}", others.join(", "))
    }
}

fn describe_query(route: &Route) -> String {
    let names: Vec<&str> = route.query_names().collect();
    if names.is_empty() {
        return "send all fields in the body".to_owned();
    }
    format!("the parameters are {}", names.join(", "))
}
