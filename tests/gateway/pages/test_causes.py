"""When something fails, the pages name the real cause."""

import signal

import requests
from browser import photo
from support import BINARIES, User

from lib.deployment import deployed

OUTAGE = "The storage network cannot do this at the moment."


def test_photo_and_download_blame_stopped_nodes_and_not_the_browser(page):
    with deployed(BINARIES, is_secure=True) as network:
        user = User.new(network, network.add_gateway())
        user.put("photo.png", photo(1))
        user.put("broken.png", b"no picture")
        page.get(user.link)
        page.press("broken.png")
        page.shows("Your browser cannot show this file.")
        for node in network.nodes:
            node.kill()
            node.wait()
        page.press("Next file")
        page.shows(OUTAGE)
        page.picture("outage")
        page.press("Close", "Actions for photo.png", "Download")
        page.shows(OUTAGE)


def test_photo_and_download_blame_a_withdrawn_link(page, user):
    user.put("holiday/notes.txt")
    user.put("holiday/0.png", photo(0))
    for number in range(3):
        user.put(f"holiday/{number}.txt")
    link = user.share("holiday/")
    page.get(user.url + link["page"])
    page.shows("0.png")
    user.call("DELETE", f"/api/links/{link['link_id']}").raise_for_status()
    page.press("0.png")
    page.shows("This link has ended")
    page.press("Close")
    page.tick("notes.txt")
    page.press("Download 1 selected")
    page.shows("This link has ended")


def test_folder_that_is_missing_below_a_link_is_not_found(page, user):
    user.put("holiday/empty/", b"")
    link = user.share("holiday/")
    page.get(f"{user.url}{link['page']}&folder={user.folder}holiday/gone/")
    page.shows("This folder does not exist.")
    assert not page.find("Download all")
    page.picture("missing-folder")
    page.press("holiday", "empty")
    page.shows("This folder is empty.")
    query = {"link": link["page"].split("#")[1], "folder": f"{user.folder}holiday/gone/"}
    assert requests.get(f"{user.url}/api/archive", params=query).status_code == 404


def test_visitor_is_told_while_the_coordinator_does_not_answer(page, network, user):
    user.put("recipe.txt", b"two eggs")
    link = user.share("recipe.txt")
    [coordinator] = network.replicas.values()
    coordinator.send_signal(signal.SIGSTOP)
    try:
        page.get(user.url + link["page"])
        page.shows("Loading… The storage network is slow to answer")
        page.picture("waiting")
    finally:
        coordinator.send_signal(signal.SIGCONT)


def test_double_click_withdraws_only_one_link(page, user):
    user.put("a.txt")
    for _ in range(3):
        user.share("a.txt")
    page.get(user.link)
    page.press("Your links")
    page.until(lambda: len(page.all(".items li")) == 3, "the links")

    def click(count):
        button = page.find("Withdraw").rect
        for step in ("mousePressed", "mouseReleased"):
            event = {"type": step, "x": button["x"] + 9, "y": button["y"] + 9, "button": "left", "clickCount": count}
            page.execute_cdp_cmd("Input.dispatchMouseEvent", event)

    click(1)
    page.until(lambda: len(page.all(".items li")) == 2 and not page.all("[aria-busy]"), "the withdrawal")
    click(2)
    page.until(lambda: not page.all("[aria-busy]"), "the end of all requests")
    assert len(user.call("GET", "/api/links").json()["items"]) == 2
