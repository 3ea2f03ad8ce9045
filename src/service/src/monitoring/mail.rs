//! Sends a message by SMTP.

use std::net::IpAddr;

use lettre::message::header::ContentType;
use lettre::message::{Mailbox, MessageBuilder};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::{self, AsyncSmtpTransportBuilder};
use lettre::{Address, AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};
use percent_encoding::percent_decode_str;
use reqwest::Url;
use tokio::task::spawn_blocking;
use zephyrfs_core::health::messages::Message;
use zephyrfs_runtime::errors::root_cause;

type Transport = AsyncSmtpTransport<Tokio1Executor>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Security {
    Tls,
    StartTls,
    Plain,
}

/// The parts of a URL such as `smtps://USER:PASSWORD@HOST?to=ADDRESS&from=ADDRESS`.
pub(super) struct MailRoute {
    host: String,
    port: Option<u16>,
    security: Security,
    credentials: Option<Credentials>,
    from: Address,
    to: Vec<Address>,
}

impl MailRoute {
    pub(super) fn of(url: &Url) -> Result<Self, String> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let mut security = match url.scheme() {
            "smtps" => Security::Tls,
            _ if is_local => Security::Plain,
            _ => Security::StartTls,
        };
        let mut from = None;
        let mut to = Vec::new();
        // The usual decoding of a query would turn the plus sign in an address into a space.
        for pair in url.query().into_iter().flat_map(|query| query.split('&')) {
            match pair.split_once('=') {
                Some(("to", list)) => {
                    for text in list.split(',') {
                        to.push(address(text)?);
                    }
                }
                Some(("from", text)) => from = Some(address(text)?),
                Some(("tls", "required")) if security != Security::Tls => security = Security::StartTls,
                Some(("tls", "none")) if security != Security::Tls => security = Security::Plain,
                _ => {
                    return Err("takes only to=, from=, and with smtp:// tls=required or tls=none".to_owned());
                }
            }
        }
        let first = to.first().ok_or("needs a recipient: add ?to=ADDRESS")?;
        let user = decode(url.username())?;
        let password = url.password().map(decode).transpose()?;
        if password.is_some() && security == Security::Plain && !is_local {
            return Err("would send its password unencrypted; remove tls=none".to_owned());
        }
        Ok(Self {
            host: host.to_owned(),
            port: url.port(),
            security,
            // Most providers only send for the account's own address.
            from: from.or(user.parse().ok()).unwrap_or_else(|| first.clone()),
            credentials: password.map(|password| Credentials::new(user, password)),
            to,
        })
    }

    pub(super) async fn send(self: Box<Self>, message: &Message, cluster: &str) -> Result<(), String> {
        let id = format!("<{:032x}@{}>", rand::random::<u128>(), self.from.domain());
        let sender = Mailbox::new(Some("ZephyrFS".to_owned()), self.from.clone());
        let recipients = self.to.iter().cloned().map(Mailbox::from);
        let mail = recipients
            .fold(MessageBuilder::new(), MessageBuilder::to)
            .from(sender)
            .message_id(Some(id))
            .subject(&message.title)
            .header(ContentType::TEXT_PLAIN)
            .body(format!("{}\n\nCluster {cluster}\n", message.text))
            .map_err(|error| error.to_string())?;
        // It reads the system's CAs.
        let builder = spawn_blocking(move || self.transport()).await;
        let builder = builder.map_err(|error| error.to_string())?;
        let transport: Transport = builder.map_err(|error| describe(&error))?.build();
        transport
            .send(mail)
            .await
            .map(drop)
            .map_err(|error| describe(&error))
    }

    fn transport(self) -> Result<AsyncSmtpTransportBuilder, smtp::Error> {
        let mut builder = match self.security {
            Security::Tls => Transport::relay(&self.host)?,
            Security::StartTls => Transport::starttls_relay(&self.host)?,
            Security::Plain => Transport::builder_dangerous(&self.host),
        };
        if let Some(port) = self.port {
            builder = builder.port(port);
        }
        if let Some(credentials) = self.credentials {
            builder = builder.credentials(credentials);
        }
        Ok(builder)
    }
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| "is not UTF-8")?.into_owned())
}

fn address(text: &str) -> Result<Address, String> {
    let parsed = decode(text)?.trim().parse();
    Ok(parsed.map_err(|_| "to= and from= take mail addresses, such as ana@example.org")?)
}

fn describe(error: &smtp::Error) -> String {
    match error.status().map(u16::from) {
        Some(code @ (530 | 534 | 535)) => {
            format!("the mail server refuses the user or password (code {code})")
        }
        Some(code) => format!("the mail server refuses the message (code {code})"),
        None if error.is_response() => "the server does not speak SMTP; check its port".to_owned(),
        None => explain(root_cause(error)),
    }
}

/// A greeting in plain text looks like a damaged record to TLS.
fn explain(cause: String) -> String {
    if cause.contains("InvalidContentType") {
        return "this port does not begin with TLS; use smtp:// for it, or smtps:// with port 465".to_owned();
    }
    cause
}

#[cfg(test)]
mod tests {
    use super::explain;

    #[test]
    fn tls_to_a_plain_port_names_the_other_scheme() {
        let cause = "received corrupt message of type InvalidContentType";
        assert!(explain(cause.to_owned()).contains("use smtp://"));
        assert_eq!(explain("timed out".to_owned()), "timed out");
    }
}
