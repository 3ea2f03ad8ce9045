//! Network namespaces, one for each replica, connected by a bridge in another namespace. Every replica has its own
//! address and the same ports. Traffic between two replicas can be dropped in either direction while clients still
//! reach both.
//!
//! Needs only root and iproute2. To drop packets, the sender's neighbour table maps the receiver's address to the black
//! hole: a device on the bridge that receives and never responds. The sender sees only silence, as with an unplugged
//! cable. The device counts the dropped packets.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

/// MAC address of the black hole.
const BLACK_HOLE_MAC: &str = "02:00:00:00:00:ee";

/// Network device of a replica.
const DEVICE: &str = "eth0";

/// The namespaces of one cluster. They are deleted on drop.
pub(super) struct Namespaces {
    slot: u16,
}

impl Namespaces {
    /// Creates the namespaces and the devices between them.
    ///
    /// # Errors
    /// The failed command and the requirements.
    pub(super) fn create(slot: u16, replicas: &[(String, Ipv4Addr)]) -> Result<Self, String> {
        let this = Self { slot };
        this.create_devices(replicas).map_err(|error| {
            format!(
                "tests that cut links need network namespaces: run them as root and \
                 install iproute2 (apt-get install iproute2): {error}"
            )
        })?;
        Ok(this)
    }

    /// Deletes leftover namespaces of a slot.
    pub(super) fn remove_leftovers(slot: u16) {
        drop(Self { slot });
    }

    fn create_devices(&self, replicas: &[(String, Ipv4Addr)]) -> Result<(), String> {
        let (clients, switch) = (self.prefix(), self.namespace("switch"));
        let in_switch = |words: &str| ip(&format!("-n {switch} {words}"));
        ip(&format!("netns add {switch}"))?;
        in_switch("link add name bridge type bridge mcast_snooping 0")?;
        // Without its own addresses the bridge sends no packets that the black hole would count.
        in_switch("link set dev bridge addrgenmode none")?;
        in_switch("link set dev bridge up")?;
        in_switch(&format!(
            "link add name hole-port type veth peer name hole address {BLACK_HOLE_MAC}"
        ))?;
        in_switch("link set dev hole addrgenmode none")?;
        in_switch("link set dev hole-port addrgenmode none")?;
        in_switch("link set dev hole-port master bridge")?;
        in_switch(
            "link set dev hole-port type bridge_slave flood off mcast_flood off bcast_flood off learning off",
        )?;
        in_switch("link set dev hole-port up")?;
        in_switch("link set dev hole up")?;
        run(
            "bridge",
            &format!("-n {switch} fdb add {BLACK_HOLE_MAC} dev hole-port master static"),
        )?;
        ip(&format!(
            "link add name {clients} type veth peer name clients netns {switch}"
        ))?;
        in_switch("link set dev clients master bridge up")?;
        for address in [self.client_address(), self.database_address()] {
            ip(&format!("addr add {address}/24 dev {clients}"))?;
        }
        ip(&format!("link set dev {clients} up"))?;
        for (name, address) in replicas {
            let namespace = self.namespace(name);
            ip(&format!("netns add {namespace}"))?;
            ip(&format!("-n {namespace} link set dev lo up"))?;
            in_switch(&format!(
                "link add name port-{name} type veth peer name {DEVICE} netns {namespace}"
            ))?;
            in_switch(&format!("link set dev port-{name} master bridge up"))?;
            ip(&format!("-n {namespace} addr add {address}/24 dev {DEVICE}"))?;
            ip(&format!("-n {namespace} link set dev {DEVICE} up"))?;
        }
        Ok(())
    }

    /// Returns the address of this machine in the network of the replicas.
    pub(super) const fn client_address(&self) -> Ipv4Addr {
        address(self.slot, 1)
    }

    /// Returns a second address of this machine, so that a replica can lose its database and keep its clients.
    pub(super) const fn database_address(&self) -> Ipv4Addr {
        address(self.slot, 2)
    }

    /// Returns the command prefix that runs a program in a replica's namespace.
    pub(super) fn command_prefix(&self, replica: &str) -> Vec<String> {
        let program = find("ip").display().to_string();
        vec![
            program,
            "netns".to_owned(),
            "exec".to_owned(),
            self.namespace(replica),
        ]
    }

    /// Drops a replica's packets to an address.
    pub(super) fn drop_packets(&self, from: &str, to: Ipv4Addr) -> Result<(), String> {
        let namespace = self.namespace(from);
        ip(&format!(
            "-n {namespace} neigh replace {to} lladdr {BLACK_HOLE_MAC} nud permanent dev {DEVICE}"
        ))
    }

    /// Stops dropping a replica's packets to an address.
    pub(super) fn stop_dropping(&self, from: &str, to: Ipv4Addr) -> Result<(), String> {
        ip(&format!(
            "-n {} neigh del {to} dev {DEVICE}",
            self.namespace(from)
        ))
    }

    /// Makes an address unreachable for a replica, which gets an error immediately.
    pub(super) fn reject_packets(&self, from: &str, to: Ipv4Addr) -> Result<(), String> {
        ip(&format!(
            "-n {} route add unreachable {to}/32",
            self.namespace(from)
        ))
    }

    /// Makes an address reachable again for a replica.
    pub(super) fn stop_rejecting(&self, from: &str, to: Ipv4Addr) -> Result<(), String> {
        ip(&format!(
            "-n {} route del unreachable {to}/32",
            self.namespace(from)
        ))
    }

    /// Limits the bandwidth of everything that a replica sends.
    pub(super) fn throttle(&self, replica: &str, kilobits_per_second: u32) -> Result<(), String> {
        let pipe = format!("tbf rate {kilobits_per_second}kbit burst 4kb latency 500ms");
        let namespace = self.namespace(replica);
        run(
            "tc",
            &format!("-n {namespace} qdisc replace dev {DEVICE} root {pipe}"),
        )
    }

    /// Removes the bandwidth limit of a replica.
    pub(super) fn unthrottle(&self, replica: &str) -> Result<(), String> {
        run(
            "tc",
            &format!("-n {} qdisc del dev {DEVICE} root", self.namespace(replica)),
        )
    }

    /// Changes the address of a stopped replica.
    pub(super) fn change_address(&self, replica: &str, from: Ipv4Addr, to: Ipv4Addr) -> Result<(), String> {
        let namespace = self.namespace(replica);
        ip(&format!("-n {namespace} addr del {from}/24 dev {DEVICE}"))?;
        ip(&format!("-n {namespace} addr add {to}/24 dev {DEVICE}"))
    }

    /// Returns the number of packets that the black hole received so far.
    pub(super) fn dropped_packets(&self) -> Result<u64, String> {
        let switch = self.namespace("switch");
        let shown = output("ip", &format!("-n {switch} -s -j link show dev hole"))?;
        number_in(&shown, "/0/stats64/rx/packets")
    }

    /// Returns the number of a replica's packets without a route so far.
    pub(super) fn rejected_packets(&self, replica: &str) -> Result<u64, String> {
        let namespace = self.namespace(replica);
        let counters = output("ip", &format!("netns exec {namespace} cat /proc/net/snmp"))?;
        // The first line has the names, the second one the values.
        let mut lines = counters.lines().filter(|line| line.starts_with("Ip:"));
        let names = lines.next().unwrap_or_default().split_whitespace();
        let numbers = lines.next().unwrap_or_default().split_whitespace();
        let found = names.zip(numbers).find(|(name, _)| *name == "OutNoRoutes");
        let number = found.and_then(|(_, number)| number.parse().ok());
        number.ok_or_else(|| format!("no OutNoRoutes in {counters}"))
    }

    /// Returns the number of packets of a throttled replica that were delayed so far.
    pub(super) fn delayed_packets(&self, replica: &str) -> Result<u64, String> {
        let namespace = self.namespace(replica);
        let shown = output("tc", &format!("-n {namespace} -s -j qdisc show dev {DEVICE}"))?;
        number_in(&shown, "/0/overlimits")
    }

    fn prefix(&self) -> String {
        format!("zephyrfs{}", self.slot)
    }

    fn namespace(&self, name: &str) -> String {
        format!("{}-{name}", self.prefix())
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        // Delete only what exists: without root there are no namespaces.
        let listed = output("ip", "netns list").unwrap_or_default();
        let own = self.namespace("");
        for namespace in listed.lines().filter_map(|line| line.split_whitespace().next()) {
            if namespace.starts_with(&own) {
                let _ = ip(&format!("netns delete {namespace}"));
            }
        }
        let _ = ip(&format!("link delete dev {}", self.prefix()));
    }
}

/// Returns an address in the network of a slot. 198.18.0.0/15 is reserved for network tests.
pub(super) const fn address(slot: u16, host: u8) -> Ipv4Addr {
    // The slots use 198.18.<slot>.0/24; there are fewer than 256 slots.
    Ipv4Addr::new(198, 18, slot.to_le_bytes()[0], host)
}

fn ip(words: &str) -> Result<(), String> {
    run("ip", words)
}

fn run(program: &str, words: &str) -> Result<(), String> {
    output(program, words).map(drop)
}

fn output(program: &str, words: &str) -> Result<String, String> {
    let output = Command::new(find(program))
        .args(words.split_whitespace())
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!(
            "{program} {words}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        ))
    }
}

fn number_in(text: &str, pointer: &str) -> Result<u64, String> {
    let shown: Value = serde_json::from_str(text).map_err(|error| format!("{error}: {text}"))?;
    let number = shown.pointer(pointer).and_then(Value::as_u64);
    number.ok_or_else(|| format!("no {pointer} in {text}"))
}

/// Finds a program. Without root, PATH may lack the directories of system programs.
fn find(program: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    let mut found = folders
        .map(|folder| folder.join(program))
        .filter(|path| path.is_file());
    found.next().unwrap_or_else(|| PathBuf::from(program))
}
