//! Checks that the hub's name and port lead to this server, before anything is changed.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use zephyrfs_cli::cluster::Host;
use zephyrfs_cli::exit::CliError;
use zephyrfs_client::IdempotencyKey;
use zephyrfs_server::listen;
use zephyrfs_tls::dns;

use super::local;

const DNS_TIMEOUT: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Binds the hub's port.
pub(super) fn open_port(hub: &Host) -> Result<TcpListener, CliError> {
    let port = hub.grpc_port();
    listen(None, port).map_err(|error| {
        let advice = match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "; `sudo ss -ltnp sport = :{port}` names the program that uses it. Stop that, or choose another --port"
            ),
            io::ErrorKind::PermissionDenied => "; use sudo, or a --port above 1023".to_owned(),
            _ => String::new(),
        };
        local(format_args!("cannot listen on port {port}: {error}{advice}"))
    })
}

/// Connects to each address of the hub's name, while `listener` has its port. Returns what the operator must change.
pub(super) async fn check_name(hub: &Host, listener: &TcpListener) -> Vec<String> {
    let name = &hub.host;
    let addresses = match dns::resolve(name, DNS_TIMEOUT).await {
        Ok(addresses) => addresses,
        Err(error) => {
            return vec![format!(
                "{error}. Create an A record with this server's public address; a new one can take some minutes to appear"
            )];
        }
    };
    let greeting = IdempotencyKey::random().to_string();
    let probes = addresses
        .iter()
        .map(|ip| probe(SocketAddr::new(*ip, hub.grpc_port()), &greeting));
    let outcomes = tokio::select! {
        outcomes = join_all(probes) => outcomes,
        error = greet(listener, &greeting) => return vec![format!("cannot accept connections: {error}")],
    };
    // /etc/hosts names ::1 for localhost even on a machine without IPv6.
    let has_arrived = outcomes.contains(&Outcome::Arrived);
    let mut results: Vec<_> = addresses.into_iter().zip(outcomes).collect();
    results.retain(|(ip, _)| !(has_arrived && ip.is_loopback()));
    results
        .into_iter()
        .filter_map(|(ip, outcome)| outcome.problem(hub, ip))
        .collect()
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Arrived,
    OtherServer,
    NoConnection(String),
}

impl Outcome {
    fn problem(self, hub: &Host, ip: IpAddr) -> Option<String> {
        let name = &hub.host;
        let port = hub.grpc_port();
        let record = if ip.is_ipv4() { "A" } else { "AAAA" };
        match self {
            Self::Arrived => None,
            Self::OtherServer => Some(format!(
                "{name} leads to {ip}, where another server answers at port {port}. Change the name's {record} record to \
                 this server's public address, or have your router forward the port to this server"
            )),
            Self::NoConnection(reason) => Some(format!(
                "{name} leads to {ip}, where port {port} does not reach this server ({reason}). Check the name's {record} \
                 record, and open TCP port {port} in the firewall and the router"
            )),
        }
    }
}

async fn probe(address: SocketAddr, greeting: &str) -> Outcome {
    let mut stream = match timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Outcome::NoConnection(error.to_string()),
        Err(_) => return Outcome::NoConnection("no answer".to_owned()),
    };
    let mut answer = vec![0; greeting.len()];
    match timeout(PROBE_TIMEOUT, stream.read_exact(&mut answer)).await {
        Ok(Ok(_)) if answer == greeting.as_bytes() => Outcome::Arrived,
        _ => Outcome::OtherServer,
    }
}

async fn greet(listener: &TcpListener, greeting: &str) -> io::Error {
    loop {
        match listener.accept().await {
            Ok((mut stream, _)) => {
                // Another caller may be gone already. The probe notices a failure of its own connection.
                let _sent = stream.write_all(greeting.as_bytes()).await;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => return error,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;
    use zephyrfs_cli::cluster::Host;

    use super::{check_name, open_port};

    async fn listener() -> (TcpListener, Host) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, "127.0.0.1".parse::<Host>().unwrap().as_hub(port))
    }

    #[tokio::test]
    async fn name_must_lead_to_this_very_listener() {
        let (own, hub) = listener().await;
        assert_eq!(check_name(&hub, &own).await, Vec::<String>::new());
        let refusal = open_port(&hub).unwrap_err().to_string();
        assert!(refusal.contains("choose another --port"), "{refusal}");

        let (other, elsewhere) = listener().await;
        tokio::spawn(async move {
            let (mut stream, _) = other.accept().await.unwrap();
            stream.write_all(b"SSH-2.0").await.unwrap();
        });
        let problems = check_name(&elsewhere, &own).await.concat();
        assert!(problems.contains("another server answers"), "{problems}");
    }
}
