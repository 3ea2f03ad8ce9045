"""A private internet with rented servers and homes. Its public addresses are those reserved for documentation."""

import itertools
import uuid

from line import connect
from machine import Machine
from support import SCRATCH

HOSTS = SCRATCH / "hosts"
ROUTER_RULES = """
table inet home {
    set public_ips {
        type ipv4_addr
    }
    chain inbound {
        type nat hook prerouting priority dstnat
    }
    chain outbound {
        type nat hook postrouting priority srcnat
        meta nfproto ipv4 oifname wan masquerade
        meta nfproto ipv4 iifname lan ct status dnat masquerade
    }
    chain own_ports {
        type filter hook input priority filter
        meta l4proto tcp drop
    }
    chain firewall {
        type filter hook forward priority filter; policy drop
        ct state invalid drop
        ct state established,related accept
        iifname lan accept
        ct status dnat accept
    }
}
"""


class Internet:
    """Owns all machines of a test. Its backbone joins their lines, and drops packets for unknown addresses."""

    def __init__(self, directory):
        self.directory = directory
        self.machines = []
        self.numbers = itertools.count(10)
        self.backbone = Machine(self, "backbone")
        self.backbone.enable_forwarding()
        self.backbone.shell("ip -4 route add blackhole default; ip -6 route add blackhole default")

    def register_name(self, label, addresses):
        """Returns a new host name for these addresses."""
        # Tests that run side by side share the file.
        name = f"{label}.{uuid.uuid4().hex[:8]}.test"
        with HOSTS.open("a") as hosts:
            hosts.write("".join(f"{address} {name}\n" for address in addresses))
        return name

    def move_name(self, name, old_address, new_address):
        """Overwrites the entry in place, so that no lookup sees a truncated file."""
        assert len(new_address) == len(old_address)
        with HOSTS.open("r+") as hosts:
            hosts.seek(hosts.read().index(f"{old_address} {name}\n"))
            hosts.write(new_address)

    def processes(self):
        return [process for machine in self.machines for process in machine.processes]

    def close(self):
        for machine in self.machines:
            machine.close()


class Site:
    """A line with a public IPv4 address and an IPv6 prefix, which ends at the machine `edge`."""

    def __init__(self, internet, edge):
        self.internet = internet
        self.edge = edge
        self.number = next(internet.numbers)
        self.device = f"line{self.number}"
        self.line = connect(edge, internet.backbone, self.device)
        self.ipv6_prefix = f"2001:db8:{self.number}::"
        internet.backbone.shell(f"ip route add {self.ipv6_prefix}/64 dev {self.device}")
        self._assign_address(self.number)
        edge.add_default_route(4, "dev wan")
        edge.add_default_route(6, "dev wan")

    def _assign_address(self, number):
        self.public_ip = f"203.0.113.{number}"
        self.internet.backbone.shell(f"ip route add {self.public_ip} dev {self.device}")
        self.edge.shell(f"ip address add {self.public_ip} dev wan")


class Server(Machine):
    """A rented machine with public IPv4 and IPv6 addresses, and no firewall."""

    def __init__(self, internet, name):
        super().__init__(internet, name)
        self.site = Site(internet, self)
        self.ip = self.site.public_ip
        self.ipv6 = f"{self.site.ipv6_prefix}1"
        self.shell(f"ip address add {self.ipv6} dev wan")

    def close_ports(self, first, last):
        """Starts a firewall for the packets from other machines."""
        chain = f"type filter hook input priority filter; iifname wan tcp dport {first}-{last} drop;"
        self.run(["nft", f"table inet firewall {{ chain inbound {{ {chain} }}; }}"])


class Home(Site):
    """A LAN behind a NAT router, which silently drops inbound connections unless their port is forwarded.

    With `hairpin`, the hosts can use the forwarded ports too. `subnet` is the third byte of their addresses.
    """

    def __init__(self, internet, name, hairpin=False, ipv6=False, subnet=None):
        super().__init__(internet, Machine(internet, f"{name}-router"))
        self.has_hairpin = hairpin
        self.has_ipv6 = ipv6
        self.lan_prefix = f"192.168.{subnet or self.number}."
        self.host_numbers = itertools.count(10)
        self.edge.enable_forwarding()
        self.edge.run(["nft", ROUTER_RULES])
        self._forward_from_public_ip()
        self.edge.shell(f"""
            # Otherwise the bridge's MAC address changes when a host is added.
            ip link add lan address 02:00:00:00:00:01 type bridge mcast_snooping 0
            ip link set lan up
            ip address add {self.lan_prefix}1/24 dev lan
            ip address add {self.ipv6_prefix}1/64 dev lan
            # Traffic within the LAN bypasses the firewall.
            if [ -d /proc/sys/net/bridge ]; then echo 0 | tee /proc/sys/net/bridge/bridge-nf-call-ip*; fi
        """)

    def _forward_from_public_ip(self):
        self.edge.run(["nft", f"add element inet home public_ips {{ {self.public_ip} }}"])

    def _add_rule(self, chain, rule):
        self.edge.run(["nft", f"add rule inet home {chain} {rule}"])

    def forward(self, host, *ports):
        source = "" if self.has_hairpin else "iifname wan"
        for port in ports:
            self._add_rule("inbound", f"{source} ip daddr @public_ips tcp dport {port} dnat ip to {host.ip}")

    def stop_forwarding(self):
        """Connections that are open continue, as in most routers."""
        self.edge.run(["nft", "flush chain inet home inbound"])

    def open_ipv6(self, host, port):
        self._add_rule("firewall", f"ip6 daddr {host.ipv6} tcp dport {port} accept")

    def block_outbound(self, port):
        self.edge.run(["nft", f"insert rule inet home firewall iifname lan tcp dport {port} drop"])

    def renumber(self, silently):
        """Changes the public IPv4 address. Old connections are reset at their next packet, or hang if `silently`."""
        old_ip = self.public_ip
        self.edge.shell(f"echo {0 if silently else 1} >/proc/sys/net/netfilter/nf_conntrack_tcp_loose")
        self._assign_address(next(self.internet.numbers))
        self._forward_from_public_ip()
        self.edge.shell(f"ip address delete {old_ip}/32 dev wan")
        self.internet.backbone.shell(f"ip route delete {old_ip}")


class Host(Machine):
    """A machine in a home."""

    def __init__(self, home, name):
        super().__init__(home.internet, name)
        self.site = home
        number = next(home.host_numbers)
        home.edge.shell(f"""
            ip link add port{number} type veth peer eth0 netns {self.holder.pid}
            ip link set port{number} master lan up
        """)
        self.ip = f"{home.lan_prefix}{number}"
        self.shell(f"ip link set eth0 gso_max_segs 1 up; ip address add {self.ip}/24 dev eth0")
        self.add_default_route(4, f"via {home.lan_prefix}1")
        if home.has_ipv6:
            self.ipv6 = f"{home.ipv6_prefix}{number}"
            self.shell(f"ip address add {self.ipv6}/64 dev eth0")
            self.add_default_route(6, f"via {home.ipv6_prefix}1")


def at_home(internet, name, **router):
    """Returns the first host of a new home."""
    return Host(Home(internet, name, **router), name)
