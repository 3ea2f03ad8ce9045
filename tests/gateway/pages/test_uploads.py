"""Uploads that are interrupted."""

import contextlib
import os
import re
import socket
import threading
import zlib

import pytest
import requests
from browser import browser
from support import MIB, User

from lib.launcher import free_ports

SIZE = 60 * MIB


class Line:
    """A proxy that counts what the browser sends, and holds it back beyond a limit."""

    def __init__(self, port):
        self.port, self.sent, self.limit = port, 0, float("inf")
        self.changed, self.sockets = threading.Condition(), []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                try:
                    server = socket.create_connection(("127.0.0.1", self.port))
                except ConnectionRefusedError:
                    client.close()
                    continue
                self.sockets += [client, server]
                for arguments in ((client, server, True), (server, client, False)):
                    threading.Thread(target=self.forward, args=arguments, daemon=True).start()

    def forward(self, source, target, is_counted):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                with self.changed:
                    self.sent += len(data) * is_counted
                    self.changed.wait_for(lambda: not is_counted or self.sent <= self.limit)
                target.sendall(data)
        for one in (source, target):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def cut(self):
        """Breaks all connections, and lifts the limit. Returns the bytes so far."""
        with self.changed:
            for one in self.sockets:
                with contextlib.suppress(OSError):
                    one.shutdown(socket.SHUT_RDWR)
            self.open()
            return self.sent

    def open(self):
        with self.changed:
            self.limit = float("inf")
            self.changed.notify_all()


@pytest.fixture
def interrupted(page, network, tmp_path):
    """An upload that hangs after three quarters, at a gateway without a key file."""
    [port] = free_ports(1)
    line = Line(port)
    line.start_gateway = lambda: network.start(
        "gateway", f"--listen=127.0.0.1:{port}", network.operator[0], ready="Gateway ready"
    )
    line.gateway = line.start_gateway()
    line.video = tmp_path / "video.mp4"
    line.video.write_bytes(os.urandom(SIZE))
    os.utime(line.video, (1_500_000_000, 1_500_000_000))
    yield line
    line.cut()
    line.listener.close()
    line.gateway.kill()


def begin(page, line, user):
    line.limit = SIZE * 0.75
    page.get(f"{line.url}/#token={user.token}")
    page.drop(line.video)
    page.until(lambda: re.search(r"Uploading video.mp4 .* of 60.0 MiB · .*B/s · .* left", page.text()), "the progress")
    page.until(lambda: line.sent > line.limit)


def assert_finished(page, line, user, before):
    page.shows("Uploaded 1 file (60.0 MiB).")
    # Two parts of 8 MiB may have been in transit.
    assert line.sent - before < SIZE * 0.25 + 17 * MIB
    response = user.file("GET", "video.mp4")
    assert response.content == line.video.read_bytes()
    assert response.headers["x-amz-meta-mtime"] == "1500000000"


def test_upload_continues_after_a_broken_connection(page, user, interrupted):
    begin(page, interrupted, user)
    page.picture("uploading")
    assert_finished(page, interrupted, user, interrupted.cut())


def test_upload_continues_after_a_restart_of_the_gateway(page, user, interrupted):
    begin(page, interrupted, user)
    interrupted.gateway.kill()
    interrupted.gateway.wait()
    before = interrupted.cut()
    page.shows("The upload continues by itself.")
    interrupted.gateway = interrupted.start_gateway()
    assert_finished(page, interrupted, user, before)


def test_upload_continues_after_a_reload_and_resends_what_has_changed(page, user, interrupted):
    begin(page, interrupted, user)
    page.get("about:blank")
    before = interrupted.cut()
    # The name, the size and the time stay.
    with interrupted.video.open("r+b") as video:
        video.write(b"another beginning")
    os.utime(interrupted.video, (1_500_000_000, 1_500_000_000))
    page.get(interrupted.url)
    page.shows("The upload of “video.mp4” is unfinished.")
    page.picture("unfinished")
    page.all("input[type=file]")[0].send_keys(str(interrupted.video))
    assert_finished(page, interrupted, user, before + 8 * MIB)
    assert "unfinished" not in page.text()


def abandon(user, path):
    """Leaves an upload with one part, as a browser that was closed."""
    content = path.read_bytes()
    facts = {"id": user.folder + path.name, "size": len(content), "modified": path.stat().st_mtime_ns // 10**6}
    begun = user.call("POST", "/api/uploads", json=facts).json()
    first = content[: begun["part_size"]]
    query = {"upload": begun["upload"], "part": 1, "crc32": zlib.crc32(first)}
    user.call("PUT", "/api/uploads", params=query, data=first).raise_for_status()


@pytest.fixture
def video(tmp_path):
    path = tmp_path / "video.mp4"
    path.write_bytes(os.urandom(9 * MIB))
    os.utime(path, (1_500_000_000, 1_500_000_000))
    return path


def test_upload_continues_in_another_browser(page, user, video):
    abandon(user, video)
    page.get(user.link)
    page.shows("The upload of “video.mp4” is unfinished.")
    page.drop(video)
    page.shows("Uploaded 1 file (9.0 MiB).")
    addresses = page.execute_script("return performance.getEntriesByType('resource').map(({name}) => name)")
    assert set(re.findall(r"&part=(\d+)", " ".join(addresses))) == {"2"}
    assert user.content("video.mp4") == video.read_bytes()


def test_abandoned_upload_is_discarded_in_another_browser_and_frees_the_quota(page, network, user, video):
    network.command("policy", "set", user.folder, "--quota=10MiB")
    abandon(user, video)
    page.get(user.link)
    page.drop(video.rename(video.with_name("film.mp4")))
    page.shows("Uploaded 0 of 1 file")
    page.shows("“video.mp4” is unfinished.")
    page.picture("abandoned")
    page.press("Discard")
    page.until(lambda: "is unfinished" not in page.text(), "the end of the reminder")
    page.press("Retry the rest")
    page.shows("Uploaded 1 file (9.0 MiB).")


def test_owner_discards_what_a_visitor_has_abandoned_and_the_link_has_room_again(page, network, gateway, user):
    link = user.share("inbox/", method="DROP", max_size=10)
    visitor = {"link": link["page"].split("#")[1]}

    def announce(name):
        return requests.post(f"{user.url}/api/uploads", params=visitor, json={"id": name, "size": 10})

    assert announce("left.jpg").ok
    assert "Unfinished uploads take room too" in announce("next.jpg").json()["for_people"]
    assert not requests.get(f"{user.url}/api/unfinished-uploads", params=visitor).ok
    stranger = User.new(network, gateway)
    assert stranger.call("GET", "/api/unfinished-uploads", params={"prefix": user.folder}).status_code == 403
    page.get(user.link)
    page.shows("The upload of “left.jpg” is unfinished. It was sent through a link")
    page.press("Discard")
    page.until(lambda: "is unfinished" not in page.text(), "the end of the reminder")
    assert announce("next.jpg").ok


def test_folder_is_not_renamed_during_its_upload_without_a_word(page, user, tmp_path):
    def rename(page):
        page.press("Actions for trip", "Rename")
        page.fill("New name", "holiday")
        page.press("Rename")

    user.put("trip/first.jpg")
    (tmp_path / "trip").mkdir()
    (tmp_path / "trip/video.mp4").write_bytes(bytes(9 * MIB))
    page.get(user.link)
    # The parts wait, while other requests pass.
    page.execute_script("XMLHttpRequest.prototype.send = () => {}")
    page.drop(tmp_path / "trip")
    page.until(lambda: user.call("GET", "/api/unfinished-uploads", params={"prefix": user.folder}).json()["items"])
    rename(page)
    page.shows("Files are still being uploaded into “trip”.")
    with browser(tmp_path / "other") as other:
        other.get(user.link)
        rename(other)
        other.shows("An upload into “trip” is unfinished. If it continues, that folder will appear again.")
    assert user.ids() == ["trip/first.jpg"]


def test_chosen_folder_has_entries_and_any_name_and_outlasts_its_last_file(page, network, user, tmp_path):
    (tmp_path / "album/old").mkdir(parents=True)
    (tmp_path / "album/old/a.jpg").write_bytes(b"a")
    (tmp_path / "album/Icon\r").write_bytes(b"icon")
    user.put("from S3/b.jpg")
    page.get(user.link)
    page.lists("from S3")
    page.all("input[webkitdirectory]")[0].send_keys(str(tmp_path / "album"))
    page.shows("Uploaded 2 files")
    assert user.ids() == ["album/", "album/Icon\u201b0D", "album/old/", "album/old/a.jpg", "from S3/b.jpg"]
    network.command("file", "get", f"{user.folder}album", f"--to={tmp_path}/copy")
    assert (tmp_path / "copy/Icon\r").read_bytes() == b"icon"

    page.press("from S3", "Actions for b.jpg", "Move", f"Up to “{user.folder[:-1]}”", "Move here")
    page.shows("Moved 1 file.")
    page.press(user.folder[:-1])
    page.lists("album", "from S3", "b.jpg")


def test_cancelled_upload_frees_its_parts(page, network, user, interrupted):
    begin(page, interrupted, user)
    page.press("Cancel")
    interrupted.open()
    page.shows("Cancelled. Uploaded 0 of 1 file")
    page.until(lambda: "part-s3-" not in str(network.command("file", "list", user.folder, "--uploads")))
    assert user.ids() == []


def test_folder_keeps_its_times_and_empty_folders_and_can_be_chosen_again(page, network, tmp_path):
    network.run("coordinator", "key", "create", "files.key")
    user = User.new(network, network.add_gateway("--encryption-key=files.key"))
    album = tmp_path / "album"
    (album / "later").mkdir(parents=True)
    contents = {
        "photo.jpg": b"photo",
        "empty.txt": b"",
        "middle.bin": os.urandom(2 * MIB),
        "film.bin": os.urandom(9 * MIB),
    }
    for name, content in contents.items():
        (album / name).write_bytes(content)
        os.utime(album / name, (1_500_000_000.25, 1_500_000_000.25))
    page.get(user.link)
    page.drop(album)
    page.shows("Uploaded 4 files")
    network.command("file", "get", f"{user.folder}album", f"--to={tmp_path}/copy", "--encryption-key=files.key")
    assert (tmp_path / "copy/later").is_dir()
    for name, content in contents.items():
        copy = tmp_path / "copy" / name
        assert (copy.read_bytes(), copy.stat().st_mtime) == (content, 1_500_000_000.25)

    (album / "photo.jpg").write_bytes(b"PHOTO")
    page.drop(album)
    page.shows("1 name is already taken")
    page.press("Replace")
    page.shows("Uploaded 1 file (5 B). 3 files were already there.")
    assert user.content("album/photo.jpg") == b"PHOTO"
