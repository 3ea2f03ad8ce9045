"""Three years in the life of a network with friends. No one edits a file of ZephyrFS, and no setting is changed.

The story begins in the past and ends at the real time. The clock moves in a few steps, so the story shows that
nothing expires. It does not show what three years of running would pile up. The times of files are always real.
"""

import json
import os
import re
import shutil
import time
from datetime import timedelta
from functools import partial
from urllib.parse import parse_qs, quote, urlsplit

import boto3
import pytest
from support import BINARIES, wait_for
from system import side_by_side

YEAR = timedelta(days=366)
# A public certificate is still valid at this age, but due for renewal.
RENEWAL_AGE = timedelta(days=75)
KIT = re.compile(r"zephyrfs-kit(?:-[A-Z2-7]{7}){8}")
KIT_OF_ANOTHER_HUB = "zephyrfs-kit-YMYZU2I-3VS4ZT4-D34ZPXQ-7F6AN7B-FI5PIPA-OFFSCCO-46Q3WUU-JSNNVGX"
VOLUNTEERS = ("carla", "dev", "emil", "fatima")

# The disk appears only when the test allows it, and the boot does not wait for it.
SLOW_FSTAB = "/srv/spare-disk /mnt/disk none bind,nofail,x-systemd.requires=spin-up.service 0 0\n"
SPIN_UP = """
[Service]
Type=oneshot
ExecStart=sh -c 'until test -e /run/disk-is-ready; do sleep 0.2; done'
"""


@pytest.fixture
def age():
    return RENEWAL_AGE + 3 * YEAR


def test_network_outlives_reboots_three_years_a_disk_and_its_hub(world):
    story = Story(world)
    chapters = [
        story.install_programs,
        story.set_up_hub,
        story.join_disks,
        story.add_users,
        story.renew_certificate_and_mirror_while_running,
        story.reboot_after_a_year_with_a_late_disk,
        story.lose_power_for_a_year,
        story.replace_a_disk_after_the_third_year,
        story.lose_the_hub,
        story.try_the_wrong_kit,
        story.recover,
        story.read_every_file,
        story.store_more_files,
        story.check_journals,
    ]
    for chapter in chapters:
        began = time.monotonic()
        chapter()
        print(f"== {chapter.__name__}: {time.monotonic() - began:.0f} s")


def token_in(link):
    return parse_qs(urlsplit(link).fragment)["token"][0]


def chunks_on(home):
    return {path.name for path in (home.disk / "zephyrfs/chunks").rglob("*") if path.is_file()}


def is_active_and_relayed(status):
    return re.search(r"State +active", status.stdout) and "through the relay" in status.stdout


def public_ports(system):
    sockets = system.machine.run(["ss", "--no-header", "--listening", "--numeric", "--tcp", "--udp"])
    addresses = [line.split()[4] for line in sockets.splitlines()]
    return {int(address.rsplit(":")[-1]) for address in addresses if not address.startswith(("127.", "[::1]"))}


class Story:
    """Ana mirrors the pictures on her laptop. Ben uses a browser."""

    def __init__(self, world):
        self.world = world
        self.hub = world.rent_server("first-server")
        self.name = world.internet.register_name("hub", [self.hub.machine.ip])
        self.url = f"https://{self.name}"
        self.homes = [world.add_home(name) for name in VOLUNTEERS]
        self.laptop = world.add_home("laptop")
        self.systems = [self.hub, *self.homes, self.laptop]
        # Contents by id.
        self.files = {}
        # By user.
        self.links = {}
        self.s3_keys = {}
        self.invitations = {}

    def query(self, arguments):
        return json.loads(self.hub.run(f"sudo coordinator {arguments} --output json", is_quiet=True))

    def browse(self, path, *options, user=None):
        """Sends a request from the laptop's home, and trusts only the public CA."""
        if user:
            options = [*options, "--header", f"Authorization: Bearer {token_in(self.links[user])}"]
        return self.world.acme.curl(self.laptop.machine, self.url + path, *options)

    def upload_as_ben(self, name, size):
        file = self.laptop.machine.directory / "upload"
        file.write_bytes(os.urandom(size))
        self.browse(f"/files/ben/{quote(name)}", "--upload-file", file, user="ben")
        self.files[f"ben/{name}"] = file.read_bytes()

    def take_picture(self, name, size=50_000):
        content = os.urandom(size)
        (self.laptop.home / "Pictures" / name).write_bytes(content)
        self.files[f"ana/Pictures/{name}"] = content

    def wait_for_mirror(self):
        def stored():
            return {file["file_id"] for file in self.query("file list")["items"]}

        wait_for(stored, lambda ids: ids == set(self.files), pause=1)

    def wait_for_certificate(self):
        """Waits until browsers get a certificate that was issued today."""
        today = self.world.clock.now() - timedelta(days=1)
        wait_for(
            lambda: self.world.acme.certificate_of(self.name),
            lambda certificate: certificate and certificate.not_valid_before_utc > today,
            pause=1,
        )

    def wait_for_nodes(self, homes):
        """Asks the nodes, because a hub that has just started takes all of them for active."""
        for home in homes:
            wait_for(partial(home.attempt, "sudo store status"), is_active_and_relayed, pause=1)

    def wait_until_two_nodes_may_fail(self):
        wait_for(
            lambda: self.query("status")["summary"],
            lambda summary: summary["can_read"]["text"] == "yes" and "any 2 nodes" in summary["may_fail"]["text"],
            pause=1,
        )

    def boot_network(self, homes):
        side_by_side(lambda system: system.boot(), [self.hub, *self.homes])
        self.wait_for_certificate()
        self.wait_for_nodes(homes)

    def install_programs(self):
        def prepare(system):
            if system in self.homes:
                system.insert_empty_disk()
            system.boot()
            if system is self.laptop:
                shutil.copy(BINARIES / "coordinator", system.root / "usr/local/bin")
            else:
                system.install("store" if system in self.homes else "coordinator")

        side_by_side(prepare, self.systems)

    def set_up_hub(self):
        command = f"sudo coordinator hub {self.name} {self.world.acme_options}"
        [self.kit] = KIT.findall(self.hub.run(command))
        assert self.world.acme.certificate_of(self.name)
        for page in ("/", "/status/"):
            assert b"<html" in self.browse(page, "--header", "Accept: text/html")
        assert public_ports(self.hub) == {443}

        main_process = "systemctl show --property MainPID zephyrfs-hub"
        before = self.hub.run(main_process)
        assert not KIT.search(self.hub.run(f"{command} 2>&1"))
        assert self.hub.run(main_process) == before

    def join(self, home):
        output = home.run(f"sudo store join {self.invitations[home.name]} /mnt/disk --max-size 2TB")
        assert "reachable through the relay" in output

    def join_disks(self):
        for name in VOLUNTEERS:
            self.invitations[name] = self.hub.run(f"sudo coordinator node invite {name}").strip()
        side_by_side(self.join, self.homes)
        assert public_ports(self.hub) == {443}

    def add_users(self):
        for user in ("ana", "ben"):
            self.links[user] = self.hub.run(f"sudo coordinator user add {user} --quota 200GB").strip()
            self.s3_keys[user] = self.query(f"user s3-key {user}")

        self.laptop.run("mkdir -p Pictures/summer")
        self.take_picture("summer/lake.jpg", size=5_000_000)
        for name in ("café 100%.jpg", "cat.jpg", "dog.jpg", "blurred.jpg"):
            self.take_picture(name)
        self.laptop.run(f"coordinator login '{self.links['ana']}'")
        self.laptop.run("coordinator file put ~/Pictures --delete --every night")
        self.upload_as_ben("taxes.pdf", 300_000)
        self.wait_for_mirror()
        self.wait_until_two_nodes_may_fail()

        home = max(self.homes, key=lambda home: len(chunks_on(home)))
        chunks = chunks_on(home)
        self.join(home)
        assert chunks
        assert chunks_on(home) >= chunks
        assert sorted(node["node_id"] for node in self.query("node list")["items"]) == sorted(VOLUNTEERS)

    def renew_certificate_and_mirror_while_running(self):
        self.take_picture("autumn.jpg")
        (self.laptop.home / "Pictures/blurred.jpg").unlink()
        del self.files["ana/Pictures/blurred.jpg"]
        self.world.clock.advance(RENEWAL_AGE)
        self.wait_for_certificate()
        self.wait_for_mirror()

    def reboot_after_a_year_with_a_late_disk(self):
        side_by_side(lambda system: system.shut_down(), self.systems)
        self.world.clock.advance(YEAR)
        late, *punctual = self.homes
        fstab = (late.root / "etc/fstab").read_text()
        late.write("/etc/fstab", SLOW_FSTAB)
        late.write("/etc/systemd/system/spin-up.service", SPIN_UP)
        self.boot_network(punctual)

        assert late.attempt("mountpoint /mnt/disk").returncode != 0
        late.run("sudo touch /run/disk-is-ready")
        self.wait_for_nodes([late])
        assert not list((late.root / "mnt/disk").iterdir()), "the node has written to the system's disk"
        late.write("/etc/fstab", fstab)

        # No one logs in on the laptop.
        self.take_picture("first-year.jpg")
        self.laptop.boot()
        self.wait_for_mirror()

    def lose_power_for_a_year(self):
        side_by_side(lambda system: system.cut_power(), self.systems)
        self.world.clock.advance(YEAR)
        self.boot_network(self.homes)
        self.take_picture("second-year.jpg")
        self.laptop.boot()
        self.wait_for_mirror()
        self.wait_until_two_nodes_may_fail()

    def replace_a_disk_after_the_third_year(self):
        side_by_side(lambda system: system.shut_down(), self.systems)
        self.world.clock.advance(YEAR)
        unlucky = max(self.homes, key=lambda home: len(chunks_on(home)))
        unlucky.insert_empty_disk()
        self.boot_network([home for home in self.homes if home is not unlucky])

        # The volunteer needs no new invitation.
        assert "reachable through the relay" in unlucky.run("sudo store join /mnt/disk")
        self.take_picture("third-year.jpg")
        self.laptop.boot()
        self.wait_for_mirror()
        self.wait_until_two_nodes_may_fail()
        assert sorted(node["node_id"] for node in self.query("node list")["items"]) == sorted(VOLUNTEERS)

    def lose_the_hub(self):
        self.shared = {}
        for file in self.files:
            request = ["--json", json.dumps({"id": file})]
            self.shared[file] = json.loads(self.browse("/api/links", *request, user=file.split("/")[0]))["path"]

        lost = self.hub
        self.hub = self.world.rent_server("second-server")
        lost.machine.site.line.is_cut = True
        lost.cut_power()
        self.hub.boot()
        self.hub.install("coordinator")
        self.world.internet.move_name(self.name, lost.machine.ip, self.hub.machine.ip)

    def recovery_command(self, kit):
        self.hub.write("/home/admin/kit.txt", f"{kit}\n")
        return f"sudo coordinator hub {self.name} --recover kit.txt {self.world.acme_options}"

    def try_the_wrong_kit(self):
        refusal = self.hub.attempt(f"{self.recovery_command(KIT_OF_ANOTHER_HUB)} --timeout 10s")
        assert refusal.returncode != 0
        assert "no node has offered a backup" in refusal.stderr

        for command in (f"sudo coordinator hub {self.name} {self.world.acme_options}", "sudo coordinator status"):
            result = self.hub.attempt(command)
            assert result.returncode != 0, f"`{command}` reports success:\n{result.stdout}"
        assert public_ports(self.hub) == set()

    def recover(self):
        output = self.hub.run(f"{self.recovery_command(self.kit)} 2>&1")
        assert not KIT.search(output)
        assert "The recovery is complete" in output
        assert self.world.acme.certificate_of(self.name)
        assert public_ports(self.hub) == {443}
        self.wait_for_nodes(self.homes)

    def read_every_file(self):
        self.laptop.run("coordinator file get Pictures --to restored")
        restored = self.laptop.home / "restored"
        found = {
            f"ana/Pictures/{path.relative_to(restored)}": path.read_bytes()
            for path in restored.rglob("*")
            if path.is_file()
        }
        self.hub.run("sudo coordinator file get ben/taxes.pdf --to taxes.pdf")
        found["ben/taxes.pdf"] = (self.hub.home / "taxes.pdf").read_bytes()
        self.assert_same(found, "the command line")

        found = {file: self.browse(f"/files/{quote(file)}", user=file.split("/")[0]) for file in self.files}
        self.assert_same(found, "HTTPS")
        self.assert_same({file: self.browse(path) for file, path in self.shared.items()}, "a link")

        found = {}
        for user, key in self.s3_keys.items():
            s3 = boto3.client(
                "s3",
                "us-east-1",
                endpoint_url=self.url,
                verify=str(self.world.acme.root_file),
                aws_access_key_id=key["access_key_id"],
                aws_secret_access_key=key["secret_access_key"],
            )
            with self.laptop.machine.network():
                listed = [item["Key"] for item in s3.list_objects_v2(Bucket=user)["Contents"] if item["Size"]]
                found |= {f"{user}/{name}": s3.get_object(Bucket=user, Key=name)["Body"].read() for name in listed}
        self.assert_same(found, "S3")

    def assert_same(self, found, way):
        wrong = [file for file in found.keys() | self.files.keys() if found.get(file) != self.files.get(file)]
        assert not wrong, f"{way} gives wrong results for {wrong}"

    def store_more_files(self):
        self.upload_as_ben("letter.txt", 1000)
        self.take_picture("after-the-loss.jpg")
        self.world.clock.advance(timedelta(days=1))
        self.wait_for_mirror()
        assert [user["name"] for user in self.query("user list")["items"]] == ["ana", "ben"]

    def check_journals(self):
        secrets = [self.kit, *map(token_in, self.links.values()), *self.invitations.values()]
        secrets += [key["secret_access_key"] for key in self.s3_keys.values()]
        secrets += self.shared.values()
        for system in self.world.systems:
            # sudo itself records each command line, and so the invitation, which works only once.
            entries = system.journal("--output=cat").splitlines()
            journal = "\n".join(entry for entry in entries if "COMMAND=/usr/bin/store join" not in entry)
            assert "zephyrfs" in journal.lower()
            assert not [secret for secret in secrets if secret in journal], system.name
            assert not re.findall(r"zephyrfs-kit-|zfs_\w{30}|zfi1_|panicked", journal), system.name
