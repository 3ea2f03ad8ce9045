"""The file manager in Chromium. With SCREENSHOTS=DIR, pictures of it are saved there."""

import base64
import os
import shutil

import pytest
import requests
from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver import Keys
from selenium.webdriver.support.wait import WebDriverWait
from support import BINARIES

from lib.deployment import deployed
from lib.launcher import wait_for

SCRIPT = "<script>sessionStorage.setItem('ran', 'yes')</script>"
PICTURE = f"""<svg xmlns="http://www.w3.org/2000/svg" width="300" height="160">
<circle cx="150" cy="80" r="70" fill="teal"/>{SCRIPT}</svg>"""
RECORDING = """
const canvas = document.createElement("canvas"), pen = canvas.getContext("2d");
const recorder = new MediaRecorder(canvas.captureStream()), parts = [], reader = new FileReader();
const timer = setInterval(() => pen.fillRect(Math.random() * 300, 0, 9, 99), 20);
recorder.ondataavailable = ({ data }) => parts.push(data) && new Blob(parts).size > 2000 && recorder.stop();
recorder.onstop = () => { clearInterval(timer); reader.readAsDataURL(new Blob(parts)); };
reader.onload = () => arguments[0](reader.result.split(",").pop());
recorder.start(100);
"""


class Page(webdriver.Chrome):
    def until(self, condition):
        return WebDriverWait(self, 120, 0.1, [StaleElementReferenceException]).until(lambda _: condition())

    def top(self):
        return self.find_elements("css selector", "body, dialog[open]")[-1]

    def press(self, label):
        """Uses a control with the keyboard."""
        self.until(
            lambda: (
                not self.top()
                .find_element("xpath", f'.//*[self::a or self::button][.="{label}"]')
                .send_keys(Keys.ENTER)
            )
        )

    def enter(self, text):
        self.until(lambda: self.switch_to.active_element.tag_name == "input")
        self.switch_to.active_element.send_keys(Keys.CONTROL, "a", Keys.NULL, text, Keys.ENTER)

    def shows(self, text):
        self.until(lambda: text in " ".join(self.top().text.split()))

    def drop(self, *paths):
        data = {"items": [], "files": [str(path) for path in paths], "dragOperationsMask": 1}
        for step in ("dragEnter", "dragOver", "drop"):
            self.execute_cdp_cmd("Input.dispatchDragEvent", {"type": step, "x": 200, "y": 100, "data": data})

    def picture(self, name):
        assert self.execute_script("return document.documentElement.scrollWidth <= outerWidth")
        if "SCREENSHOTS" in os.environ:
            self.save_screenshot(f"{os.environ['SCREENSHOTS']}/{name}.png")


@pytest.fixture(scope="module")
def network():
    fast = ["heartbeat_interval=1s", "heartbeat_flush=200ms", "node_inactive_after=10s"]
    with deployed(BINARIES, *(f"coordinator.{setting}" for setting in fast), is_secure=True) as network:
        yield network


@pytest.fixture
def page(network, gateway, tmp_path):
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    for option in (
        "headless",
        "no-sandbox",
        "disable-dev-shm-usage",
        "window-size=1100,680",
        "host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ):
        options.add_argument(f"--{option}")
    options.add_experimental_option("prefs", {"download.default_directory": str(tmp_path / "downloads")})
    with Page(options, webdriver.ChromeService(shutil.which("chromedriver"))) as page:
        page.set_script_timeout(120)
        page.get(gateway.http)
        page.enter(network.token("client"))
        page.shows("Upload files")
        yield page


def test_renaming_out_of_a_policy_asks_first(page, network, gateway):
    network.command("policy", "set", "archive/old/", "--keep-deleted", "90d")
    headers = {"authorization": f"Bearer {network.token('client')}"}
    requests.put(f"{gateway.http}/files/archive/old/a", b"a", headers=headers).raise_for_status()
    without_slashes = {"id": "archive/old", "to": "new"}
    assert requests.get(f"{gateway.http}/api/policy-changes", without_slashes, headers=headers).json()["changes"]
    page.refresh()
    page.press("archive/")
    page.shows("old/")
    for label in ("More", "Rename"):
        page.press(label)
    page.enter("archive/new")
    page.shows("instead of 90d")
    assert requests.get(f"{gateway.http}/files/archive/old/a", headers=headers).content == b"a"
    page.press("Rename")
    wait_for(lambda: requests.get(f"{gateway.http}/files/archive/new/a", headers=headers).ok, "the move")
    network.command("file", "delete", "-r", "archive")


def test_names_and_content_never_run(page, gateway, tmp_path):
    for name, content in [("<img src=x onerror=alert(1)>.html", SCRIPT), ("a.svg", PICTURE)]:
        (tmp_path / name).write_text(content)
        page.find_element("css selector", "input[type=file]").send_keys(str(tmp_path / name))
        for label in (name, "Share", "Create link"):
            page.press(label)
        link = page.until(lambda: page.top().find_element("tag name", "input")).get_property("value")
        assert requests.get(link).text == content
        page.get(link)
        page.get(gateway.http)
        page.shows(name)
        assert page.execute_script("return Object.keys(sessionStorage)") == ["token"]


def test_life_of_a_folder(page, network, tmp_path):
    folder = tmp_path / "holiday"
    (folder / "tickets").mkdir(parents=True)
    video = base64.b64decode(page.execute_async_script(RECORDING))
    for name, content in [
        ("map.svg", PICTURE.encode()),
        ("beach.webm", video),
        ("notes.txt", b"first"),
        ("photos.zip", os.urandom(5 << 20)),
    ]:
        (folder / name).write_bytes(content)
    page.drop(folder)
    page.shows("Stored 5 of 5")
    page.press("Dismiss")
    page.press("holiday/")
    page.shows("tickets/")
    page.shows("healthy")
    page.picture("folder")
    for name, width in [("beach.webm", "videoWidth"), ("map.svg", "naturalWidth")]:
        page.press(name)
        page.until(lambda width=width: page.top().find_element("class name", "preview").get_property(width) == 300)
        page.picture("details")
        page.press("Close")

    (folder / "notes.txt").write_text("the second")
    page.drop(folder / "notes.txt")
    page.press("Replace")
    page.shows("notes.txt 10 B")
    page.press("notes.txt")
    page.press("Restore")
    page.shows("notes.txt 5 B")
    for label in ("All files", "More", "Rename"):
        page.press(label)
        page.shows("holiday/")
    page.enter("trip")
    for label in ("trip/", "notes.txt", "Delete"):
        page.press(label)
    page.shows("Delete trip/notes.txt?")
    for label in ("Delete", "Deleted files", "Restore", "Close", "notes.txt", "Download", "Close"):
        page.press(label)
    download = tmp_path / "downloads/notes.txt"
    wait_for(lambda: download.exists() and download.read_text() == "first", "the download")

    network.nodes[0].kill()
    page.execute_cdp_cmd(
        "Emulation.setDeviceMetricsOverride", {"width": 375, "height": 667, "deviceScaleFactor": 1, "mobile": True}
    )
    page.shows("degraded")
    page.picture("phone")
    page.press("notes.txt")
    page.shows("is degraded")
    page.picture("phone-details")
