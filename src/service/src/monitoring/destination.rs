//! Sends a message to a receiver.
//!
//! Errors are texts for operators and other receivers. They never contain the URL, or text from the server, which may repeat it.

use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use zephyrfs_core::health::Severity;
use zephyrfs_core::health::messages::Message;
use zephyrfs_core::row::{News, Receiver, ReceiverKind};
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_tls::ClientFiles;

use super::mail::MailRoute;

/// Shorter than the default timeout of a request, so that a test reports the reason.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The checked address of a receiver.
pub(super) enum Destination {
    Http(Url),
    Mail(Box<MailRoute>),
}

impl Destination {
    /// Returns the kind that a URL suggests.
    pub(super) fn kind_of(url: &str) -> Result<ReceiverKind, String> {
        let url = parse(url)?;
        Ok(match (url.scheme(), url.host_str().unwrap_or_default()) {
            ("smtp" | "smtps", _) => ReceiverKind::Mail,
            (_, "hooks.slack.com") => ReceiverKind::Slack,
            (_, "hc-ping.com") => ReceiverKind::Monitor,
            (_, host) if host.starts_with("ntfy.") => ReceiverKind::Ntfy,
            _ => ReceiverKind::Webhook,
        })
    }

    /// Returns the only part of the URL that operators get to see.
    pub(super) fn host_of(receiver: &Receiver) -> String {
        let url = Url::parse(&receiver.url).ok();
        url.and_then(|url| url.host_str().map(str::to_owned))
            .unwrap_or_default()
    }

    pub(super) fn of(receiver: &Receiver) -> Result<Self, String> {
        let url = parse(&receiver.url)?;
        let is_mail = matches!(url.scheme(), "smtp" | "smtps");
        if is_mail != (receiver.kind == ReceiverKind::Mail) {
            return Err("smtp:// and smtps:// are for the kind mail, and only for it".to_owned());
        }
        if is_mail {
            Ok(Self::Mail(Box::new(MailRoute::of(&url)?)))
        } else {
            Ok(Self::Http(url))
        }
    }

    /// Delivers a message. A monitor is only called.
    pub(super) async fn send(receiver: &Receiver, message: &Message, cluster: &str) -> Result<(), String> {
        let sending = async {
            match Self::of(receiver)? {
                Self::Mail(route) => route.send(message, cluster).await,
                Self::Http(url) => {
                    let client = http_client().await?;
                    exchange(request(&client, receiver.kind, url, message, cluster)).await
                }
            }
        };
        within_timeout(Box::pin(sending)).await
    }

    /// Tells a monitor that the cluster is alive.
    pub(super) async fn call(monitor: &Receiver) -> Result<(), String> {
        let calling = async { exchange(http_client().await?.get(parse(&monitor.url)?)).await };
        within_timeout(calling).await
    }
}

fn parse(url: &str) -> Result<Url, String> {
    let forms = "must start with https:// or http://, or have the form \
                 smtps://USER:PASSWORD@MAIL_SERVER?to=ADDRESS; write / ? and # in a password as %2F %3F and %23";
    let url = Url::parse(url).map_err(|_| forms)?;
    let is_known = matches!(url.scheme(), "http" | "https" | "smtp" | "smtps");
    if !is_known || url.host_str().is_none_or(str::is_empty) {
        return Err(forms.to_owned());
    }
    Ok(url)
}

async fn within_timeout(sending: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let result = tokio::time::timeout(TIMEOUT, sending).await;
    result.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs())))
}

/// Reads the system's CAs each time, since messages are rare.
async fn http_client() -> Result<Client, String> {
    let build = || {
        let tls = ClientFiles::default().config("http/1.1");
        // A redirect would turn the POST into a GET, which succeeds without delivering anything.
        let builder = Client::builder()
            .tls_backend_preconfigured(tls.map_err(|error| error.to_string())?)
            .user_agent(concat!("zephyrfs-coordinator/", env!("CARGO_PKG_VERSION")))
            .redirect(Policy::none());
        builder.build().map_err(|error| error.to_string())
    };
    spawn_blocking(build).await.map_err(|error| error.to_string())?
}

fn request(
    client: &Client,
    kind: ReceiverKind,
    url: Url,
    message: &Message,
    cluster: &str,
) -> RequestBuilder {
    match kind {
        ReceiverKind::Monitor => client.get(url),
        ReceiverKind::Ntfy => {
            let priority = match message.severity {
                Severity::Critical => "high",
                Severity::Warning | Severity::Notice => "default",
            };
            client
                .post(url)
                .query(&[("title", message.title.as_str()), ("priority", priority)])
                .header(CONTENT_TYPE, "text/plain; charset=utf-8")
                .body(message.text.clone())
        }
        ReceiverKind::Slack => {
            // Otherwise a folder's name could mention the whole channel, or disguise a link.
            let text = format!("{}\n\n{}", message.title, message.text);
            let text = text
                .replace('&', "&amp;")
                .replace('<', "&lt;")
                .replace('>', "&gt;");
            let body = json!({"text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false});
            client.post(url).json(&body)
        }
        ReceiverKind::Webhook | ReceiverKind::Mail => client.post(url).json(&webhook_body(message, cluster)),
    }
}

fn webhook_body(message: &Message, cluster: &str) -> Value {
    let describe = |news: &News| {
        json!({
            "kind": news.kind,
            "state": news.phase.as_str(),
            "severity": news.severity.as_str(),
            "summary": news.summary,
            "advice": news.advice,
            "at": news.at.as_unix_seconds(),
        })
    };
    json!({
        "cluster_id": cluster,
        "title": message.title,
        "text": message.text,
        "severity": message.severity.as_str(),
        "problems": Vec::from_iter(message.news.iter().map(describe)),
    })
}

async fn exchange(request: RequestBuilder) -> Result<(), String> {
    let response = request.send().await;
    let status = response
        .map_err(|error| root_cause(&error.without_url()))?
        .status();
    if status.is_success() {
        Ok(())
    } else {
        Err(format!("it answers with status {}", status.as_u16()))
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::row::{Receiver, ReceiverKind};
    use zephyrfs_core::units::Millis;

    use super::Destination;

    fn check(url: &str) -> Result<ReceiverKind, String> {
        let receiver = Receiver {
            kind: Destination::kind_of(url)?,
            url: url.to_owned(),
            interval: Millis::new(1),
        };
        assert!(!format!("{receiver:?}").contains("secret"));
        Destination::of(&receiver).map(|_| receiver.kind)
    }

    #[test]
    fn kind_follows_from_the_url() {
        for (url, kind) in [
            ("https://ntfy.sh/secret", ReceiverKind::Ntfy),
            ("https://ntfy.example/secret", ReceiverKind::Ntfy),
            ("https://hooks.slack.com/services/secret", ReceiverKind::Slack),
            ("https://hc-ping.com/secret", ReceiverKind::Monitor),
            ("http://example.org/secret", ReceiverKind::Webhook),
            (
                "smtps://ana:secret@mail.example?to=a+b@example.org",
                ReceiverKind::Mail,
            ),
        ] {
            assert_eq!(check(url), Ok(kind));
        }
    }

    #[test]
    fn error_does_not_repeat_the_url() {
        for url in [
            "secret@example.org",
            "mailto:secret@example.org",
            "file:///secret",
            "smtp://ana:secret@mail.example",
            "smtp://ana:secret/1@mail.example?to=a@example.org",
            "smtp://mail.example?to=secret",
            "smtp://mail.example?to=a@example.org&secret=1",
            "smtp://ana:secret@mail.example?to=a@example.org&tls=none",
        ] {
            assert!(!check(url).unwrap_err().contains("secret"), "{url}");
        }
    }
}
