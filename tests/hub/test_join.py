"""`store join` under a real systemd."""

import json
import re
import shlex
import shutil
import subprocess
from contextlib import contextmanager
from datetime import timedelta

import pytest
from cluster import Cluster
from network import Server
from programs import Gateway
from support import wait_for


@pytest.fixture
def cluster(world):
    cluster = Cluster(Server(world.internet, "server"))
    Gateway(cluster, cluster.host, "relay")
    return cluster


@pytest.fixture
def home(world):
    home = world.add_home("home")
    home.boot()
    return home


def invite(cluster, *arguments):
    return cluster.run("node", "invite", f"--coordinator={cluster.names[0]}:8080", *arguments).strip()


def assert_fails(home, command, code, reason):
    result = home.attempt(command)
    assert (result.returncode, reason in result.stderr) == (code, True), result.stderr


def mount_new_disk(home, path):
    """The disk is in no fstab. It stays mounted at /srv/disks too, so that it can come back."""
    spare = shlex.quote(f"/srv/disks{path}")
    home.run(f"sudo mkdir -p {spare}; sudo mount -t tmpfs -o size=20g,mode=755 disk {spare}")
    mount_again(home, path)


def mount_again(home, path):
    home.run(
        f"sudo mkdir -p {shlex.quote(path)}; sudo mount --bind {shlex.quote(f'/srv/disks{path}')} {shlex.quote(path)}"
    )


def status(home):
    result = home.attempt("sudo store status --json")
    return json.loads(result.stdout) if result.returncode == 0 else {}


def wait_until_it_stores(home):
    wait_for(lambda: status(home), lambda found: found.get("state") == "active" and not found["unusable_disks"])


def test_packaged_node_joins_waits_for_its_disk_and_gets_new_ones(world, cluster, home):
    home.install("store")
    invitation = invite(cluster, "ben")
    join = f"sudo store join {invitation} /mnt/disk"
    assert_fails(home, join, 1, "is not a directory")
    home.run("sudo mkdir /mnt/disk")
    assert_fails(home, join, 1, "disk of the operating system")
    mount_new_disk(home, "/mnt/disk")
    assert_fails(home, join.removeprefix("sudo "), 1, "with sudo")
    assert_fails(home, f"sudo store join {invitation[:-1]} /mnt/disk", 2, "mistyped")
    world.clock.advance(timedelta(days=-30))
    assert_fails(home, join, 1, "correct the clock")
    world.clock.set_to_real_time()
    assert home.run("ls /mnt/disk") == ""

    assert "reachable through the relay" in home.run(f"{join} --max-size 1GB --upload-rate 1MB/s")
    assert invitation not in home.journal("--unit=zephyrfs-store") + home.run("systemctl show zephyrfs-store")
    assert home.attempt("cat /etc/zephyrfs/store-join.env").returncode != 0
    assert "Paused" in home.run("sudo store pause")
    home.run("sudo store resume")

    # Limits that are not named stay, also with a new invitation.
    home.run(f"sudo store join {invite(cluster, 'ben')} /mnt/disk --upload-rate none")
    found = wait_for(lambda: status(home), lambda found: found.get("stored"))
    assert (found["stored"]["capacity"], found["upload_rate"]) == (10**9, None)
    assert_fails(home, f"sudo store join {invite(cluster, 'cat')} /mnt/disk", 2, "this is the node ben")

    home.run("sudo systemctl stop zephyrfs-store; sudo umount /mnt/disk; sudo systemctl start zephyrfs-store")
    wait_for(lambda: status(home).get("unusable_disks"))
    assert home.run("ls /mnt/disk") == ""
    mount_again(home, "/mnt/disk")
    wait_until_it_stores(home)

    # The only disk is replaced while the node is off, and the volunteer has lost the invitation.
    home.run("sudo systemctl stop zephyrfs-store; sudo umount /mnt/disk")
    mount_new_disk(home, "/mnt/disk")
    home.run("sudo store join /mnt/disk")
    mount_new_disk(home, "/mnt/second")
    home.run("sudo store join /mnt/second; sudo test -e /mnt/second/zephyrfs/store.json")
    assert_fails(home, "sudo store join /mnt/second --forget /mnt/disk", 1, "still has the node's chunks")
    home.run("sudo umount --lazy /mnt/disk; sudo store join /mnt/second --forget /mnt/disk")
    assert status(home)["unusable_disks"] == []
    assert [node["node_id"] for node in cluster.query("node", "list")["items"]] == ["ben"]

    home.run("sudo apt-get purge --quiet=2 zephyrfs-store >/dev/null")
    assert home.run("sudo find /etc -name '*zephyrfs-store*' -o -name 'store-join*'") == ""


def test_program_from_the_archive_uses_the_disks_of_a_desktop(cluster, home):
    home.run("dpkg-deb --extract /srv/packages/zephyrfs-store_*.deb files; mv files/usr/bin/store .")
    # A desktop mounts disks below a directory that only their user can enter.
    disk = '/media/admin/My "Disk" 100% $HOME'
    mount_new_disk(home, disk)
    home.run("sudo chown admin /media/admin; chmod 700 /media/admin /home/admin")
    home.run(f"echo {invite(cluster, 'ben')} | sudo ./store join - {shlex.quote(disk)}")
    shutil.rmtree(home.home / "files")
    (home.home / "store").unlink()

    home.run(f"sudo umount {shlex.quote(disk)}")
    wait_for(lambda: home.run("systemctl show --value --property=SubState zephyrfs-store") == "auto-restart\n")
    mount_again(home, disk)
    wait_until_it_stores(home)

    home.run("mkdir spare; sudo store join spare --system-disk --max-size 1GB")
    assert (home.home / "spare/zephyrfs/store.json").exists()


def test_each_failure_has_its_reason_and_exit_code(cluster, home):
    home.install("store")
    mount_new_disk(home, "/mnt/disk")
    expired = invite(cluster, "ben", "--valid-for=1s")
    nowhere = cluster.run("node", "invite", "ben", f"--coordinator={cluster.names[0]}:1").strip()
    assert_fails(home, f"sudo store join {nowhere} /mnt/disk", 4, "no coordinator answers")
    assert_fails(home, f"sudo store join {expired} /mnt/disk", 2, "has expired or was revoked")
    assert home.attempt("systemctl is-enabled zephyrfs-store").stdout.strip() == "disabled"

    join = f"sudo store join {invite(cluster, 'ben')} /mnt/disk"
    assert_fails(home, f"{join} --listen 192.0.2.1:9000", 1, "choose another address with --listen")
    cluster.host.close_ports(9400, 9400)
    assert_fails(home, f"{join} --listen none", 3, "forward it in the router")

    (token,) = [row for row in cluster.query("token", "list")["items"] if row["role"] == "joined node"]
    cluster.run("token", "revoke", token["id"])
    home.machine.site.forward(home.machine, 9000)
    wait_for(lambda: home.attempt(join), lambda result: result.returncode == 2 and "was revoked" in result.stderr)
    assert "reachable directly" in home.run(f"sudo store join {invite(cluster, 'ben')} /mnt/disk")


@pytest.fixture
def exfat_device(tmp_path):
    image = tmp_path / "exfat.img"
    subprocess.run(["truncate", "--size=4G", image], check=True)
    subprocess.run(["mkfs.exfat", "--cluster-size=4K", image], check=True, capture_output=True)
    device = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    yield device
    subprocess.run(["losetup", "--detach", device], check=True)


@contextmanager
def booted_with_exfat(home, device, options):
    path = home.root / "mnt/disk"
    path.mkdir(exist_ok=True)
    subprocess.run(["mount.exfat-fuse", "-o", options, device, path], check=True)
    try:
        home.boot()
        yield
    finally:
        home.cut_power()
        subprocess.run(["umount", path], check=True)


def test_exfat_works_with_the_mount_options_that_the_command_names(world, cluster, exfat_device):
    home = world.add_home("home")
    join = f"sudo store join {invite(cluster, 'ben')} /mnt/disk"
    with booted_with_exfat(home, exfat_device, "umask=022"):
        home.install("store")
        refused = home.attempt(join)
        options = re.search(r"with the options (\S+)", refused.stderr)
        assert refused.returncode == 1 and options, refused.stderr
        home.shut_down()
    with booted_with_exfat(home, exfat_device, f"umask=022,{options[1]}"):
        assert "The node is reachable" in home.run(join)
