//! Tests with real connections and files.

use std::fs;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use time::OffsetDateTime;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::{
    Acceptor, Authority, Certificates, ClientFiles, Connector, Failures, Issued, NewFiles, PeerStream, Port,
    Request, TlsError, TlsFiles, Token, Usage,
};

const DAY: Duration = Duration::from_hours(24);

/// Files of one process.
struct Files {
    dir: TempDir,
    ca: Issued,
}

impl Files {
    fn new(role: &'static str) -> Self {
        Self::from(Authority::create_for("test", DAY).unwrap(), role)
    }

    fn from(ca: Issued, role: &'static str) -> Self {
        let files = Self {
            dir: TempDir::new().unwrap(),
            ca,
        };
        files.write("ca.crt", &files.ca.certificate);
        files.issue(role, "localhost", DAY);
        files
    }

    /// Returns files whose certificate is from the same authority.
    fn colleague(&self, role: &'static str) -> Self {
        let ca = Issued {
            certificate: self.ca.certificate.clone(),
            key: self.ca.key.clone(),
        };
        Self::from(ca, role)
    }

    fn issue(&self, role: &'static str, host: &str, valid_for: Duration) {
        let now = OffsetDateTime::now_utc();
        // A certificate without any time left has already expired.
        let (begin, end) = match valid_for {
            Duration::ZERO => (now - 2 * DAY, now - DAY),
            _ => (now - DAY, now + valid_for),
        };
        self.issue_between(role, host, begin, end);
    }

    fn issue_between(&self, role: &'static str, host: &str, begin: OffsetDateTime, end: OffsetDateTime) {
        let authority = Authority::from_pem(&self.ca.certificate, &self.ca.key).unwrap();
        let request = Request {
            name: "a".to_owned(),
            role: role.to_owned(),
            hosts: vec![host.to_owned()],
            valid_for: Some(DAY),
        };
        let Issued { certificate, key } = authority.issue_between(&request, begin, end).unwrap();
        self.write("a.crt", &certificate);
        self.write("a.key", &key);
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.dir.path().join(name), content).unwrap();
    }

    fn names(&self) -> TlsFiles {
        TlsFiles {
            certificate: self.dir.path().join("a.crt"),
            key: self.dir.path().join("a.key"),
            ca: Some(self.dir.path().join("ca.crt")),
            peer: None,
            usage: Usage::Server,
        }
    }

    fn load(&self) -> Certificates {
        Certificates::load(self.names()).unwrap()
    }
}

/// Accepts one connection, and returns the text that arrives together with the name in the client's certificate.
async fn receive(acceptor: &Acceptor, listener: &TcpListener) -> io::Result<(String, Option<String>)> {
    let (stream, _) = listener.accept().await?;
    let mut stream = acceptor.accept(stream);
    let mut text = String::new();
    stream.read_to_string(&mut text).await?;
    stream.write_all(b"bye").await?;
    stream.shutdown().await?;
    let name = stream.client().certificate().map(|subject| subject.name.clone());
    Ok((text, name))
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

async fn greet(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<String> {
    stream.write_all(b"hello").await?;
    stream.shutdown().await?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await?;
    Ok(reply)
}

async fn connect(connector: &Connector, host: &str, port: u16) -> io::Result<PeerStream> {
    connector
        .connect(host, || TcpStream::connect(("127.0.0.1", port)))
        .await
}

/// Connects two replicas and returns what the server received, and the reply.
async fn exchange(
    server: &Acceptor,
    client: &Connector,
    host: &str,
) -> (io::Result<(String, Option<String>)>, io::Result<String>) {
    let (listener, port) = listen().await;
    let greeting = async { greet(connect(client, host, port).await?).await };
    tokio::join!(receive(server, &listener), greeting)
}

#[tokio::test]
async fn replicas_identify_each_other() {
    let files = Files::new("replica");
    let server = Acceptor::encrypted(Port::Peers, files.load(), false);
    let client = Connector::new(files.colleague("replica").load(), false);
    let (received, reply) = exchange(&server, &client, "localhost").await;
    assert_eq!(received.unwrap(), ("hello".to_owned(), Some("a".to_owned())));
    assert_eq!(reply.unwrap(), "bye");

    // The certificate is for another host.
    let (received, reply) = exchange(&server, &client, "other").await;
    assert!(received.is_err());
    assert!(reply.unwrap_err().to_string().contains("not valid for name"));
}

#[tokio::test]
async fn client_trusts_the_authorities_that_are_in_its_file_now() {
    let (files, other) = (Files::new("replica"), Files::new("replica"));
    let own = files.colleague("replica");
    let TlsFiles {
        certificate, key, ca, ..
    } = own.names();
    let config = ClientFiles {
        ca,
        identity: Some((certificate, key)),
    }
    .config("h2")
    .unwrap();
    let client = Connector::for_client(config);
    // A file that is half written changes nothing.
    for (authorities, is_trusted) in [
        (&*other.ca.certificate, false),
        (&files.ca.certificate, true),
        ("-----BEGIN", true),
    ] {
        own.write("ca.crt", authorities);
        let server = Acceptor::encrypted(Port::Peers, files.load(), false);
        assert_eq!(
            exchange(&server, &client, "localhost").await.1.is_ok(),
            is_trusted,
            "{authorities}"
        );
    }
}

#[tokio::test]
async fn port_for_replicas_refuses_everybody_else() {
    let files = Files::new("replica");
    let server = Acceptor::encrypted(Port::Peers, files.load(), false);
    let node = files.colleague("node");
    let (received, _) = exchange(&server, &Connector::new(node.load(), false), "localhost").await;
    let error = received.unwrap_err().to_string();
    assert_eq!(error, "the certificate of `a` was not issued for a replica");

    let stranger = Files::new("replica");
    stranger.write("ca.crt", &files.ca.certificate);
    let (received, _) = exchange(&server, &Connector::new(stranger.load(), false), "localhost").await;
    assert!(
        received
            .unwrap_err()
            .to_string()
            .contains("invalid peer certificate")
    );

    let expired = files.colleague("replica");
    expired.issue("replica", "localhost", Duration::ZERO);
    let (received, _) = exchange(&server, &Connector::new(expired.load(), false), "localhost").await;
    assert!(received.unwrap_err().to_string().contains("xpired"));

    let early = files.colleague("replica");
    let now = OffsetDateTime::now_utc();
    early.issue_between("replica", "localhost", now + DAY, now + 2 * DAY);
    let (received, _) = exchange(&server, &Connector::new(early.load(), false), "localhost").await;
    assert!(received.unwrap_err().to_string().contains("not valid yet"));
}

#[tokio::test]
async fn address_with_many_failed_handshakes_is_refused_before_the_next_one() {
    let files = Files::new("replica");
    let server = Acceptor::encrypted(Port::Peers, files.load(), false);
    let limited = server.clone().limited(Arc::new(Failures::at_most(2)));
    let stranger = Files::new("replica");
    stranger.write("ca.crt", &files.ca.certificate);
    let stranger = Connector::new(stranger.load(), false);
    let replica = Connector::new(files.colleague("replica").load(), false);
    for _ in 0..2 {
        assert!(exchange(&limited, &replica, "localhost").await.0.is_ok());
        let (received, _) = exchange(&limited, &stranger, "localhost").await;
        assert_eq!(received.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
    let (received, _) = exchange(&limited, &replica, "localhost").await;
    assert_eq!(received.unwrap_err().kind(), io::ErrorKind::NotConnected);
    assert!(exchange(&server, &replica, "localhost").await.0.is_ok());
}

#[tokio::test]
async fn replicas_without_tls_are_reached_only_during_the_change() {
    let files = Files::new("replica");
    let plain = Acceptor::plain(Port::Peers);
    let both = Acceptor::encrypted(Port::Peers, files.load(), true);
    let changing = Connector::new(files.load(), true);
    // The server closes the first connection, as a gRPC server does after a message that it cannot read.
    let (listener, port) = listen().await;
    let greeting = async { greet(connect(&changing, "localhost", port).await?).await };
    let serving = async {
        let (first, _) = listener.accept().await?;
        first.readable().await?;
        drop(first);
        receive(&plain, &listener).await
    };
    let (received, reply) = tokio::join!(serving, greeting);
    assert_eq!(received.unwrap(), ("hello".to_owned(), None));
    assert_eq!(reply.unwrap(), "bye");

    let (received, _) = exchange(&both, &changing, "localhost").await;
    assert_eq!(received.unwrap().1.as_deref(), Some("a"), "TLS is preferred");

    let (listener, port) = listen().await;
    let greeting = async { greet(TcpStream::connect(("127.0.0.1", port)).await?).await };
    let (received, reply) = tokio::join!(receive(&both, &listener), greeting);
    assert_eq!((received.unwrap().1, reply.unwrap().as_str()), (None, "bye"));
}

#[tokio::test]
async fn plain_http_request_is_told_to_use_tls() {
    let server = Acceptor::encrypted(Port::Http, Files::new("replica").load(), false);
    let (listener, port) = listen().await;
    let greeting = async { greet(TcpStream::connect(("127.0.0.1", port)).await?).await };
    let (received, reply) = tokio::join!(receive(&server, &listener), greeting);
    assert!(received.is_err());
    assert!(reply.unwrap().ends_with("use https:// instead of http://\n"));
}

#[tokio::test]
async fn new_files_are_used_for_new_connections_unless_they_are_unusable() {
    let files = Files::new("replica");
    let certificates = files.load();
    assert!(matches!(certificates.reload(), NewFiles::Unchanged));
    let server = Acceptor::encrypted(Port::Peers, certificates.clone(), false);
    let client = Connector::new(files.colleague("replica").load(), false);

    let before = certificates.expiry();
    files.issue("replica", "localhost", Duration::ZERO);
    assert!(matches!(
        certificates.reload(),
        NewFiles::Unusable(TlsError::Expired { .. })
    ));
    files.write("a.crt", "nothing");
    assert!(matches!(
        certificates.reload(),
        NewFiles::Unusable(TlsError::Content { .. })
    ));
    assert_eq!(certificates.expiry(), before);
    assert!(exchange(&server, &client, "localhost").await.1.is_ok());

    files.issue("replica", "renewed", 2 * DAY);
    assert!(matches!(certificates.reload(), NewFiles::InUse));
    assert!(certificates.expiry().certificate.end > before.certificate.end);
    assert!(exchange(&server, &client, "renewed").await.1.is_ok());
}

#[test]
fn errors_name_the_file_and_what_to_do_but_no_key() {
    let files = Files::new("replica");
    let other = Files::new("replica");
    let key = fs::read_to_string(files.names().key).unwrap();
    let error = |name: &str, content: &str| {
        let before = fs::read_to_string(files.dir.path().join(name)).unwrap();
        files.write(name, content);
        let error = Certificates::load(files.names()).unwrap_err().to_string();
        files.write(name, &before);
        assert!(error.contains(name), "{error}");
        for line in key.lines().filter(|line| !line.starts_with('-')) {
            assert!(!error.contains(line), "{error}");
        }
        error
    };
    assert!(error("a.crt", &key).contains("no certificate in PEM format"));
    assert!(error("a.key", "").contains("no private key in PEM format"));
    let with_password = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n";
    assert!(error("a.key", with_password).contains("password"));
    let other_key = fs::read_to_string(other.names().key).unwrap();
    assert!(error("a.key", &other_key).contains("cannot be used"));
}

#[test]
fn files_of_other_editors_are_read() {
    for encode in [|text: &str| text.as_bytes().to_vec(), utf16] {
        let files = Files::new("replica");
        for name in ["a.crt", "a.key", "ca.crt"] {
            let path = files.dir.path().join(name);
            let content = fs::read_to_string(&path).unwrap().replace('\n', "\r\n");
            fs::write(path, encode(&format!("\u{feff}{content}"))).unwrap();
        }
        files.load();
    }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn token_that_powershell_has_saved_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    fs::write(&path, utf16("\u{feff}zfs_1_2\r\n")).unwrap();
    assert_eq!(crate::Token::in_file(&path).unwrap().header(), "Bearer zfs_1_2");
}

#[test]
fn certificate_in_der_format_is_named_as_such() {
    let files = Files::new("replica");
    let path = files.names().certificate;
    let certificates = crate::read_certificates(&path).unwrap();
    fs::write(&path, &certificates[0]).unwrap();
    let error = Certificates::load(files.names()).unwrap_err().to_string();
    assert!(error.contains("binary DER format"), "{error}");
}

#[test]
fn renewal_is_due_four_weeks_before_the_end_or_in_the_last_quarter() {
    let files = Files::new("replica");
    let now = OffsetDateTime::now_utc();
    for (days, notice) in [(400, 28), (8, 2)] {
        files.issue_between("replica", "localhost", now, now + days * DAY);
        let validity = files.load().expiry().certificate;
        assert_eq!(
            validity.end.duration_since(validity.renew_by).unwrap(),
            notice * DAY
        );
    }
}

#[test]
fn certificate_is_issued_only_for_names_of_hosts() {
    let files = Files::new("replica");
    let authority = Authority::from_pem(&files.ca.certificate, &files.ca.key).unwrap();
    let issue = |host: &str| {
        authority.issue(&Request {
            name: "a".to_owned(),
            role: "replica".to_owned(),
            hosts: vec![host.to_owned()],
            valid_for: Some(DAY),
        })
    };
    for host in ["c1", "c1.example", "*.peers.svc", "10.0.0.1", "::1"] {
        assert!(issue(host).is_ok(), "{host}");
    }
    for host in ["", "a b", "http://c1", "c1:8090", "*"] {
        assert!(matches!(issue(host), Err(TlsError::Host(_))), "{host}");
    }
}

#[tokio::test]
async fn open_connection_ends_with_the_validity_of_its_certificate() {
    for cause in ["Expired", "UnknownIssuer", "Revoked"] {
        let (files, now) = (Files::new("replica"), OffsetDateTime::now_utc());
        let client = files.colleague("replica");
        if cause == "Expired" {
            client.issue_between("replica", "localhost", now - DAY, now + Duration::from_secs(2));
        }
        let (certificates, (listener, port)) = (files.load(), listen().await);
        let acceptor = Acceptor::encrypted(Port::Peers, certificates.clone(), false);
        let sending = async {
            let mut stream = connect(&Connector::new(client.load(), false), "localhost", port)
                .await
                .unwrap();
            while stream.write_u8(1).await.is_ok() && stream.flush().await.is_ok() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let receiving = async {
            let mut stream = acceptor.accept(listener.accept().await.unwrap().0);
            stream.read_u8().await.unwrap();
            match cause {
                "Revoked" => {
                    certificates.revoke([stream.client().certificate().unwrap().serial.clone()].into())
                }
                "UnknownIssuer" => {
                    files.write("ca.crt", &Authority::create_for("new", DAY).unwrap().certificate);
                    assert!(matches!(certificates.reload(), NewFiles::InUse));
                }
                _ => {}
            }
            stream.read_to_end(&mut Vec::new()).await.unwrap_err()
        };
        let ((), error) = tokio::join!(sending, receiving);
        assert!(format!("{error:?}").contains(cause), "{error:?}");
    }
}

/// Replaces the certificate with one that a public authority would issue: only for servers, and without a role.
fn renew_for_servers(files: &Files) {
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let key = rcgen::KeyPair::generate().unwrap();
    files.write("a.crt", &params.self_signed(&key).unwrap().pem());
    files.write("a.key", &key.serialize_pem());
}

#[tokio::test]
async fn certificate_only_for_servers_needs_another_one_for_replicas() {
    let files = Files::new("replica");
    let names = TlsFiles {
        usage: Usage::Replica,
        ..files.names()
    };
    let (single, replica) = (files.load(), Certificates::load(names.clone()).unwrap());
    renew_for_servers(&files);
    assert!(matches!(single.reload(), NewFiles::InUse));
    let refused = replica.reload();
    assert!(
        matches!(&refused, NewFiles::Unusable(error) if error.to_string().contains("clientAuth")),
        "{refused:?}"
    );
    Certificates::load(names.clone()).unwrap_err();

    let colleague = files.colleague("replica");
    let TlsFiles { certificate, key, .. } = colleague.names();
    let separate = Certificates::load(TlsFiles {
        peer: Some((certificate, key)),
        ..names
    })
    .unwrap();
    let server = Acceptor::encrypted(Port::Peers, separate.clone(), false);
    let (_, reply) = exchange(&server, &Connector::new(separate, false), "localhost").await;
    assert_eq!(reply.unwrap(), "bye");
}

#[tokio::test]
async fn concatenated_authorities_are_all_trusted() {
    let (files, other) = (Files::new("replica"), Files::new("replica"));
    for joint in ["", "\u{feff}"] {
        let both = format!(
            "{}{joint}{}",
            files.ca.certificate.trim_end(),
            other.ca.certificate
        );
        for files in [&files, &other] {
            files.write("ca.crt", &both);
        }
        let server = Acceptor::encrypted(Port::Peers, files.load(), false);
        let (_, reply) = exchange(&server, &Connector::new(other.load(), false), "localhost").await;
        assert_eq!(reply.unwrap(), "bye");
    }
}

#[test]
fn authority_with_another_key_issues_nothing() {
    let [one, other] = [(); 2].map(|()| Authority::create_for("test", DAY).unwrap());
    let request = Request {
        name: "a".to_owned(),
        role: "node".to_owned(),
        hosts: Vec::new(),
        valid_for: Some(DAY),
    };
    let issued = Authority::from_pem(&one.certificate, &other.key)
        .unwrap()
        .issue(&request);
    assert!(matches!(issued, Err(TlsError::Authority(_))));
}

#[test]
fn token_follows_its_file() {
    let files = Files::new("client");
    files.write("token", "old\n");
    let token = Token::in_file(&files.dir.path().join("token")).unwrap();
    files.write("token", "new\n");
    let began = std::time::Instant::now();
    while token.header() != "Bearer new" {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "the old token stays in use"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}
