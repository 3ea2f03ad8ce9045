"""Drives the pages in Chromium, on a secure cluster. With SCREENSHOTS=DIR, pictures of them are saved there."""

import contextlib
import os
import shutil
import struct
import zlib

from selenium import webdriver
from selenium.common.exceptions import ElementNotInteractableException, StaleElementReferenceException, TimeoutException
from selenium.webdriver import Keys
from selenium.webdriver.support.select import Select
from selenium.webdriver.support.wait import WebDriverWait

from lib.launcher import free_ports, wait_for

FIND = """
const top = [...document.querySelectorAll("body, dialog[open]")].at(-1);
const labels = (one) => [one.ariaLabel, one.textContent, one.labels?.[0]?.innerText.split("\\n")[0]];
const has = (one) => labels(one).some((label) => label?.replace(/\\s+/g, " ").trim() === arguments[1]);
const isUsable = (one) => one.checkVisibility() && !one.disabled && !one.ariaBusy;
return [...top.querySelectorAll(arguments[0])].find((one) => isUsable(one) && has(one));
"""
# A viewer that is closed goes back in the history, which takes a moment.
IS_SETTLED = 'return history.state !== "viewer" || Boolean(document.querySelector(".viewer[open]"))'
SIZES = {"desktop": (1200, 760), "phone": (375, 700)}


class Page(webdriver.Chrome):
    def until(self, condition, what="a condition"):
        ignored = [StaleElementReferenceException, ElementNotInteractableException]
        try:
            return WebDriverWait(self, 180, 0.05, ignored).until(lambda _: condition())
        except TimeoutException:
            raise AssertionError(f"waited for {what}; the page says: {self.text()[:1500]}") from None

    def all(self, selector):
        return self.find_elements("css selector", selector)

    def text(self):
        script = 'return [...document.querySelectorAll("body, dialog[open]")].at(-1).innerText'
        return " ".join(self.execute_script(script).split())

    def shows(self, text):
        self.until(lambda: text in self.text(), repr(text))

    def find(self, label, selector="a, button"):
        """Returns the control with a label in the top dialog, or else on the page; None if there is none."""
        return self.execute_script(FIND, selector, label)

    def use(self, label, selector, action):
        def attempt():
            control = self.find(label, selector)
            if control:
                action(control)
            return control

        return self.until(attempt, f"the control {label!r}")

    def press(self, *labels):
        """Uses controls with the keyboard."""
        for label in labels:
            self.use(label, "a, button", lambda control: control.send_keys(Keys.ENTER))
            self.until(lambda: self.execute_script(IS_SETTLED), "the step back")

    def tick(self, *names):
        for name in names:
            self.use(f"Select {name}", "input", lambda control: control.send_keys(Keys.SPACE))

    def fill(self, label, text):
        self.use(label, "input", lambda control: control.send_keys(Keys.CONTROL, "a", Keys.NULL, text))

    def choose(self, label, option):
        self.use(label, "select", lambda control: Select(control).select_by_visible_text(option))

    def value(self, label):
        return self.until(lambda: self.find(label, "input, textarea"), label).get_property("value")

    def names(self):
        return self.execute_script(
            'return [...document.querySelectorAll(".name > span")].map((one) => one.textContent)'
        )

    def lists(self, *names):
        self.until(lambda: self.names() == list(names), f"the names {names}")

    def drop(self, *paths):
        self.until(lambda: self.find("Upload files"), "the page")
        data = {"items": [], "files": [str(path) for path in paths], "dragOperationsMask": 1}
        for step in ("dragEnter", "dragOver", "drop"):
            self.execute_cdp_cmd("Input.dispatchDragEvent", {"type": step, "x": 200, "y": 20, "data": data})

    def downloaded(self, name):
        path = self.downloads / name
        wait_for(lambda: path.exists() and not list(self.downloads.glob("*.crdownload")), f"the download of {name}")
        return path

    def resize(self, size):
        """Takes one of the `SIZES`. The phone is in dark mode."""
        width, height = SIZES[size]
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        scheme = [{"name": "prefers-color-scheme", "value": "dark" if size == "phone" else "light"}]
        self.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": scheme})

    def picture(self, name):
        """Checks that the page fits both sizes."""
        for size in SIZES:
            self.resize(size)
            if "SCREENSHOTS" in os.environ:
                self.save_screenshot(f"{os.environ['SCREENSHOTS']}/{name}-{size}.png")
            self.until(lambda: self.execute_script("return document.documentElement.scrollWidth <= innerWidth"), size)
        self.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


@contextlib.contextmanager
def browser(downloads):
    """A browser with a new profile, for which names below `test` lead to 127.0.0.1.

    It fails the test if a script of the page has thrown an error.
    """
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    # The only servers are those of the test, whose CA is new.
    options.accept_insecure_certs = True
    for option in (
        "headless",
        "no-sandbox",
        "disable-dev-shm-usage",
        "hide-scrollbars",
        "window-size=1200,900",
        "host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ):
        options.add_argument(f"--{option}")
    preferences = {
        "download.default_directory": str(downloads),
        "profile.default_content_setting_values.automatic_downloads": 1,
    }
    options.add_experimental_option("prefs", preferences)
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    [port] = free_ports(1)
    with Page(options, webdriver.ChromeService(shutil.which("chromedriver"), port=port)) as page:
        page.downloads = downloads
        page.set_script_timeout(180)
        yield page
        assert not [line for line in page.get_log("browser") if "Uncaught" in line["message"]]


def photo(number):
    """Returns a PNG file that is 300 + number pixels wide, with colours of its own."""
    width, height = 300 + number, 200
    rows = (bytes([(number * 47 + y) % 256, 90 + y // 2, 220 - (number * 31) % 160]) * width for y in range(height))

    def chunk(kind, content):
        return struct.pack(">I", len(content)) + kind + content + struct.pack(">I", zlib.crc32(kind + content))

    header = chunk(b"IHDR", struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0))
    pixels = chunk(b"IDAT", zlib.compress(b"".join(b"\0" + row for row in rows)))
    return b"\x89PNG\r\n\x1a\n" + header + pixels + chunk(b"IEND", b"")
