//! The web pages that may use a bucket. The rules are a value in the metadata of its entry, which everybody may read.

use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use serde::{Deserialize, Serialize};

use super::call::{Call, id_of};
use super::settings::{done, setting};
use super::xml::Xml;
use crate::failure::{Code, Failure, Result};
use crate::files::{set, text};
use crate::gateway::Gateway;

const RULES: &str = "s3.cors";

/// Caches must not give the response for one page to another.
pub(super) const VARY: &str = "origin, access-control-request-method, access-control-request-headers";

const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

/// The limits of S3.
const MAX_RULES: usize = 100;
const MAX_ID: usize = 255;

#[derive(Deserialize)]
struct Configuration {
    #[serde(rename = "CORSRule")]
    rules: Vec<StatedRule>,
}

/// A rule in XML. Its elements may come in any order, even between those of another name.
#[derive(Deserialize)]
pub(super) struct StatedRule {
    #[serde(rename = "$value", default)]
    elements: Vec<Element>,
}

#[derive(Deserialize)]
enum Element {
    #[serde(rename = "ID")]
    Id(String),
    AllowedOrigin(String),
    AllowedMethod(String),
    AllowedHeader(String),
    ExposeHeader(String),
    MaxAgeSeconds(u32),
}

/// A rule as it is stored, in JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rule {
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(rename = "AllowedOrigin")]
    origins: Vec<String>,
    #[serde(rename = "AllowedMethod")]
    methods: Vec<String>,
    #[serde(rename = "AllowedHeader", default, skip_serializing_if = "Vec::is_empty")]
    headers: Vec<String>,
    #[serde(rename = "ExposeHeader", default, skip_serializing_if = "Vec::is_empty")]
    exposed: Vec<String>,
    #[serde(rename = "MaxAgeSeconds", skip_serializing_if = "Option::is_none")]
    max_age: Option<u32>,
}

/// Returns true if a text matches a pattern with at most one `*`, in any case.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let text = text.to_ascii_lowercase();
    match pattern.split_once('*') {
        Some((start, end)) => text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == text,
    }
}

/// Other clients can store any text, which counts as no rules.
fn decode(stored: &str) -> Vec<Rule> {
    serde_json::from_str(stored).unwrap_or_default()
}

impl From<StatedRule> for Rule {
    fn from(stated: StatedRule) -> Self {
        let mut rule = Self::default();
        for element in stated.elements {
            match element {
                Element::Id(id) => rule.id = Some(id),
                Element::AllowedOrigin(origin) => rule.origins.push(origin),
                Element::AllowedMethod(method) => rule.methods.push(method),
                Element::AllowedHeader(header) => rule.headers.push(header),
                Element::ExposeHeader(header) => rule.exposed.push(header),
                Element::MaxAgeSeconds(seconds) => rule.max_age = Some(seconds),
            }
        }
        rule
    }
}

impl Rule {
    /// Returns the rule for a page that `--cors-origin` names.
    fn for_everything(origin: &str) -> Self {
        Self {
            origins: vec![origin.to_owned()],
            methods: METHODS.map(str::to_owned).to_vec(),
            headers: vec!["*".to_owned()],
            exposed: vec!["*".to_owned()],
            ..Self::default()
        }
    }

    fn check(&self) -> Result<()> {
        if self.origins.is_empty() || self.methods.is_empty() {
            return Code::MalformedXML.fail("a CORS rule needs an AllowedOrigin and an AllowedMethod");
        }
        if let Some(method) = self
            .methods
            .iter()
            .find(|method| !METHODS.contains(&method.as_str()))
        {
            return Code::InvalidRequest.fail(format!(
                "{method:.20} is none of the methods {}",
                METHODS.join(", ")
            ));
        }
        let is_valid = |text: &String| {
            text.bytes().all(|byte| byte.is_ascii_graphic()) && text.matches('*').count() <= 1
        };
        let mut patterns = self.origins.iter().chain(&self.headers).chain(&self.exposed);
        if !patterns.all(is_valid) {
            return Code::InvalidRequest
                .fail("an origin or a header must be printable ASCII without spaces, with at most one *");
        }
        let id = self.id.as_deref().unwrap_or_default();
        if id.chars().count() > MAX_ID || id.contains(char::is_control) {
            return Code::InvalidArgument.fail(format!(
                "the ID of a rule can have {MAX_ID} characters, and no control character"
            ));
        }
        Ok(())
    }

    fn to_xml(&self) -> Xml {
        Xml::default()
            .optional("ID", self.id.as_ref())
            .texts("AllowedOrigin", &self.origins)
            .texts("AllowedMethod", &self.methods)
            .texts("AllowedHeader", &self.headers)
            .texts("ExposeHeader", &self.exposed)
            .optional("MaxAgeSeconds", self.max_age)
    }
}

/// What a web page wants to do.
pub(super) struct CrossOrigin {
    gateway: Arc<Gateway>,
    /// Empty if the request names none.
    bucket: String,
    origin: String,
    method: String,
    /// Names, separated by commas.
    headers: String,
}

impl CrossOrigin {
    /// Returns `None` unless a browser has sent the request for a page.
    pub(super) fn of(gateway: &Arc<Gateway>, request: &Parts) -> Option<Self> {
        let header = |name| text(&request.headers, name);
        let origin = header("origin")?.to_owned();
        let address = gateway.s3_hosts.public_address_of(request);
        let method = header("access-control-request-method").unwrap_or(request.method.as_str());
        Some(Self {
            gateway: Arc::clone(gateway),
            bucket: address.map(|address| address.bucket).unwrap_or_default(),
            origin,
            method: method.to_owned(),
            headers: header("access-control-request-headers")
                .unwrap_or_default()
                .to_owned(),
        })
    }

    async fn rules(&self) -> Result<Vec<Rule>> {
        if self
            .gateway
            .cors_origins
            .iter()
            .any(|known| *known == self.origin)
        {
            return Ok(vec![Rule::for_everything(&self.origin)]);
        }
        if self.bucket.is_empty() {
            return Ok(Vec::new());
        }
        let entry = id_of(&self.bucket, "");
        let api = self.gateway.proxy.caller(None, None).api();
        Ok(decode(&api.cors_rules(entry.trim_end_matches('/')).await?.rules))
    }

    /// Returns the headers that permit the request; `None` if no rule does.
    pub(super) async fn permit(&self) -> Result<Option<HeaderMap>> {
        let is_in = |patterns: &[String], text: &str| patterns.iter().any(|pattern| matches(pattern, text));
        let applies = |rule: &Rule| {
            let mut wanted = self
                .headers
                .split(',')
                .map(str::trim)
                .filter(|name| !name.is_empty());
            is_in(&rule.origins, &self.origin)
                && rule.methods.contains(&self.method)
                && wanted.all(|name| is_in(&rule.headers, name))
        };
        let Some(rule) = self.rules().await?.into_iter().find(applies) else {
            return Ok(None);
        };
        let is_for_all = rule.origins.iter().any(|pattern| pattern == "*");
        let max_age = rule.max_age.map(|seconds| seconds.to_string());
        let mut headers = HeaderMap::new();
        for (name, value) in [
            (
                "access-control-allow-origin",
                if is_for_all { "*" } else { &self.origin },
            ),
            // As in S3. This port has no cookies, but a browser hides the response from a page that would send them.
            (
                "access-control-allow-credentials",
                if is_for_all { "" } else { "true" },
            ),
            ("access-control-allow-methods", &rule.methods.join(", ")),
            ("access-control-allow-headers", &self.headers),
            ("access-control-expose-headers", &rule.exposed.join(", ")),
            ("access-control-max-age", &max_age.unwrap_or_default()),
        ] {
            if !value.is_empty() {
                set(&mut headers, name, value)?;
            }
        }
        Ok(Some(headers))
    }

    pub(super) fn refusal(&self) -> Failure {
        Code::AccessDenied.with(format!(
            "no CORS rule of the bucket lets {:.253} use {:.20} with these headers",
            self.origin, self.method
        ))
    }
}

/// Answers a browser that asks before it sends a request.
pub(super) async fn preflight(page: Option<CrossOrigin>) -> Result<Response> {
    let Some(page) = page.filter(|page| page.method != "OPTIONS") else {
        return Code::InvalidRequest
            .fail("OPTIONS needs the headers Origin and Access-Control-Request-Method");
    };
    let headers = page.permit().await?.ok_or_else(|| page.refusal())?;
    Ok(headers.into_response())
}

/// Returns the headers that let a page read a response. Without them, its browser reports a failure.
pub(super) async fn permission(page: Option<CrossOrigin>) -> HeaderMap {
    let Some(page) = page else {
        return HeaderMap::new();
    };
    let permitted = Box::pin(page.permit()).await;
    let permitted =
        permitted.inspect_err(|error| tracing::debug!(%error, "Cannot read the CORS rules of a bucket"));
    permitted.ok().flatten().unwrap_or_default()
}

impl Call {
    pub(super) async fn get_cors(&self) -> Result<Response> {
        let entry = self.bucket_entry().await?.unwrap_or_default();
        let rules = decode(setting(&entry, RULES).unwrap_or_default());
        if rules.is_empty() {
            return Code::NoSuchCORSConfiguration.fail("the bucket has no CORS rules");
        }
        let xml = Xml::default().groups("CORSRule", rules.iter().map(Rule::to_xml));
        self.answer("CORSConfiguration", xml).await
    }

    pub(super) async fn put_cors(&self, body: Body) -> Result<Response> {
        let Configuration { rules } = self.required_document(body).await?;
        if rules.len() > MAX_RULES {
            return Code::InvalidRequest.fail(format!("a bucket can have {MAX_RULES} CORS rules"));
        }
        let rules: Vec<_> = rules.into_iter().map(Rule::from).collect();
        rules.iter().try_for_each(Rule::check)?;
        let stored = serde_json::to_string(&rules).map_err(Failure::internal)?;
        self.apply(self.change_of_bucket(RULES, stored).await?).await?;
        Ok(().into_response())
    }

    pub(super) async fn delete_cors(&self) -> Result<Response> {
        self.apply(self.change_of_bucket(RULES, String::new()).await?)
            .await?;
        Ok(done())
    }
}
