"""Many files at once, and the ways back from a mistake."""

import os
import subprocess
import time
import zipfile

import requests
from browser import SIZES
from selenium.webdriver import ActionChains, Keys
from support import User

from lib.launcher import wait_for


def test_sorting_searching_and_downloading_a_selection(page, user):
    for name, size, modified in [("IMG_10.jpg", 1, 3), ("img_9.jpg", 300, 1), ("IMG_2.jpg", 20, 2)]:
        user.put(name, bytes(size), params={"modified": 1_700_000_000_000 + modified * 10**9})
    user.put("trips/Köln 2026/dom.jpg", b"dom")
    user.put("trips/empty/", b"")
    page.get(user.link)
    page.lists("trips", "IMG_2.jpg", "img_9.jpg", "IMG_10.jpg")
    page.picture("folder")
    page.press("Sort by size")
    page.lists("trips", "img_9.jpg", "IMG_2.jpg", "IMG_10.jpg")
    page.press("Sort by modified")
    page.lists("trips", "IMG_10.jpg", "IMG_2.jpg", "img_9.jpg")

    page.tick("trips", "IMG_2.jpg")
    page.shows("2 selected")
    page.picture("selection")
    page.press("Download")
    with zipfile.ZipFile(page.downloaded(f"{user.folder[:-1]}.zip")) as archive:
        contents = {name: archive.read(name) for name in archive.namelist()}
    assert contents == {"IMG_2.jpg": bytes(20), "trips/Köln 2026/dom.jpg": b"dom", "trips/empty/": b""}

    page.fill("Search this folder", "koln")
    page.lists("Köln 2026")
    page.fill("Search this folder", "DOM")
    page.lists("dom.jpg")
    page.shows("in trips/Köln 2026")
    page.picture("search")
    page.press("Actions for trips/Köln 2026/dom.jpg")
    page.picture("menu")
    page.press("Download")
    assert page.downloaded("dom.jpg").read_bytes() == b"dom"


def test_archive_keeps_times_in_any_zone_and_can_be_unpacked_from_a_pipe(page, user, tmp_path):
    content = os.urandom(200_000)
    user.put("scans/a.bin", content, params={"modified": 1_700_000_001_000})
    user.put("scans/empty.txt", b"")
    page.get(user.link)
    page.press("Actions for scans", "Download")
    archive = page.downloaded("scans.zip")
    subprocess.run(["unzip", "-q", archive, "-d", tmp_path / "out"], env={**os.environ, "TZ": "JST-9"}, check=True)
    assert (tmp_path / "out/a.bin").stat().st_mtime == 1_700_000_001
    assert (tmp_path / "out/empty.txt").read_bytes() == b""
    # It reads the first file without the directory at the end.
    assert subprocess.run(["funzip"], input=archive.read_bytes(), capture_output=True, check=True).stdout == content


def test_search_ignores_special_letters_and_leads_to_folders_and_back(page, user):
    for name in ("trips/Łódź.jpg", "trips/Straße.jpg", "a.txt"):
        user.put(name)
    page.get(user.link)
    page.fill("Search this folder", "lodz")
    page.lists("Łódź.jpg")
    page.fill("Search this folder", "strasse")
    page.lists("Straße.jpg")
    page.back()
    page.lists("trips", "a.txt")
    assert page.value("Search this folder") == ""
    page.forward()
    page.lists("Straße.jpg")
    page.press("trips")
    page.until(lambda: sorted(page.names()) == ["Straße.jpg", "Łódź.jpg"], "the folder")
    assert page.value("Search this folder") == ""


def test_phone_has_room_for_long_names_and_for_moving_and_deleting(page, user):
    name = "Minutes of the general meeting of the allotment gardeners in March 2026, final version.txt"
    user.put(name)
    page.resize("phone")
    page.get(user.link)
    page.tick(name)
    text_end, size_start = page.execute_script("""
        const box = (selector) => {
          const range = new Range();
          range.selectNodeContents(document.querySelector(selector));
          return range.getBoundingClientRect();
        };
        return [box(".name > span").bottom, box("td.size").top];
    """)
    assert text_end <= size_start
    for label in ("Download", "Move", "Delete"):
        place = page.find(label).rect
        assert place["x"] + place["width"] <= SIZES["phone"][0], label
    page.picture("long-name")


def test_clashes_are_resolved_before_anything_moves(page, user):
    for name in ("camera/a.jpg", "camera/b.jpg", "camera/taxes/2026.pdf"):
        user.put(name, b"new")
    for name in ("holiday/b.jpg", "holiday/taxes"):
        user.put(name, b"old")
    before = user.ids()
    page.get(user.link)
    page.press("Actions for camera", "Rename")
    page.fill("New name", "holiday")
    page.press("Rename")
    page.shows("The two will be merged.")
    page.press("Continue")
    page.shows("2 names are already taken")
    page.picture("clashes")
    assert user.ids() == before
    page.press("Replace")
    page.shows("Renamed 3 files.")
    assert {name: user.content(name) for name in user.ids()} == {
        "holiday/a.jpg": b"new",
        "holiday/b.jpg": b"new",
        "holiday/taxes": b"old",
        "holiday/taxes (2)/2026.pdf": b"new",
    }

    page.press("holiday", "New folder")
    page.fill("Name", "taxes")
    page.press("Create")
    page.shows("A file has this name.")


def test_moving_by_choosing_and_by_dragging(page, user):
    for name in ("a.txt", "b.txt", "c.txt", "inbox/deep/a.txt"):
        user.put(name, name.encode())
    page.get(user.link)
    page.tick("a.txt", "b.txt")
    page.press("Move", "inbox")
    page.shows("deep")
    page.picture("move")
    page.press("deep", "Move here", "Keep both")
    page.shows("Moved 2 files.")
    assert [user.content(f"inbox/deep/{name}.txt") for name in ("a", "a (2)", "b")] == [
        b"inbox/deep/a.txt",
        b"a.txt",
        b"b.txt",
    ]

    page.lists("inbox", "c.txt")

    def drag():
        target, source = page.all("tbody .size")
        dragging = ActionChains(page).click_and_hold(source).move_by_offset(0, -10).move_to_element(target)
        dragging.move_by_offset(-5, 0).move_by_offset(-5, 0).release().perform()
        return True

    # The rows are drawn again when their health changes.
    page.shows("healthy")
    page.until(drag)
    page.shows("Moved 1 file.")
    assert user.content("inbox/c.txt") == b"c.txt"
    page.press("Undo")
    page.lists("inbox", "c.txt")


def test_move_warns_of_other_policies(page, network, user):
    network.command("policy", "set", f"{user.folder}old/", "--keep-deleted", "90d")
    network.command("policy", "set", f"{user.folder}site/", "--public", "on")
    user.put("old/a", b"a")
    without_slashes = {"id": f"{user.folder}old", "to": f"{user.folder}new"}
    assert user.call("GET", "/api/policy-changes", params=without_slashes).json()["changes"]
    page.get(user.link)
    page.press("Actions for old", "Rename")
    page.fill("New name", "site")
    page.press("Rename")
    page.shows("instead of 90d")
    assert "public" in page.text()
    assert user.ids() == ["old/a"]
    page.press("Continue")
    wait_for(lambda: requests.get(f"{user.url}/files/{user.folder}site/a").ok, "the move")


def test_folder_is_renamed_deleted_and_restored_with_one_request_each(page, user):
    for number in range(12):
        user.put(f"old/{number}")
    page.get(user.link)
    page.press("Actions for old", "Rename")
    page.fill("New name", "new")
    page.press("Rename")
    page.shows("Renamed 12 files.")
    page.lists("new")
    page.press("Actions for new", "Delete")
    page.shows("This deletes 12 files")
    page.press("Delete")
    page.shows("Deleted 12 files.")
    page.press("Undo")
    page.shows("Restored 12 files.")
    addresses = page.execute_script("return performance.getEntriesByType('resource').map(({name}) => name)")
    assert sum(address.endswith("/api/changes") for address in addresses) == 3


def test_top_level_folder_keeps_its_key_when_renamed_but_not_inside_another(page, network, gateway):
    user = User(gateway.http, "", network.token("client"))
    user.put("drafts/a", b"content")
    user.put("shelf/", b"")

    def hash_of(file_id):
        return network.command("file", "show", file_id)["file_info"]["file_hash"]

    before = hash_of("drafts/a")
    page.get(user.link)
    page.press("Actions for drafts", "Rename")
    page.fill("New name", "papers")
    page.press("Rename")
    page.shows("Renamed 1 file.")
    assert hash_of("papers/a") == before
    page.press("Actions for papers", "Move", "shelf")
    page.shows("There are no folders in it.")
    page.press("Move here")
    page.shows("Moved 1 file.")
    assert hash_of("shelf/papers/a") != before
    assert user.content("shelf/papers/a") == b"content"


def test_deleted_folder_returns_with_one_action(page, network, user):
    network.command("policy", "set", user.folder, "--keep-deleted", "30d")
    user.put("holiday/empty/", b"")
    for number in range(12):
        user.put(f"holiday/{number}.jpg", bytes(number))
    user.put("holiday/3.jpg", b"the second version")
    before = {name: user.content(name) for name in user.ids()}
    page.get(user.link)
    page.press("Actions for holiday", "Delete")
    page.shows("This deletes 12 files (81 B). You can restore them until ")
    days = page.execute_script(
        "return (Date.parse(arguments[0]) - Date.now()) / 864e5", page.text().split("until ")[1].split(".")[0]
    )
    assert round(days) == 30
    page.picture("delete")
    page.press("Delete")
    page.shows("Deleted 12 files.")
    assert user.ids() == []
    page.picture("deleted")
    page.press("Undo")
    page.shows("Restored 12 files.")
    assert {name: user.content(name) for name in user.ids()} == before

    page.tick("holiday")
    page.switch_to.active_element.send_keys(Keys.DELETE)
    page.shows("This deletes")
    page.press("Delete")
    page.shows("Deleted 12 files.")
    page.refresh()
    page.press("Deleted files")
    page.shows("holiday 12 files")
    page.picture("trash")
    page.press("Restore holiday")
    page.shows("Restored 12 files.")
    assert {name: user.content(name) for name in user.ids()} == before


def test_folder_is_browsed_downloaded_and_restored_as_it_was(page, user):
    for name in ("work/report.txt", "work/old/notes.txt", "work/same.txt"):
        user.put(name, b"good")
    # The dialog has whole seconds.
    moment = int(time.time()) + 1
    wait_for(lambda: time.time() > moment + 0.1, "the moment")
    user.put("work/report.txt", b"garbage")
    user.put("work/later.txt")
    for content in (b"for a moment", b"good"):
        user.put("work/same.txt", content)
    user.file("DELETE", "work/old/notes.txt").raise_for_status()
    page.get(user.link)
    page.press("work", "More…", "Show this folder as it was", "A week ago")
    page.shows("The history of this folder only goes back to")
    page.press("More…", "Choose another moment")
    field = page.until(lambda: page.find("Date and time", "input"))
    page.execute_script("arguments[0].value = arguments[1]", field, time.strftime("%FT%T", time.localtime(moment)))
    page.picture("moment")
    page.press("Show")
    page.lists("old", "report.txt", "same.txt")
    assert not page.find("Upload files")
    page.picture("past")
    page.press("report.txt")
    page.shows("good")
    page.back()
    page.shows("This is the folder as it was")
    page.press("More…", "Download this folder")
    with zipfile.ZipFile(page.downloaded("work.zip")) as archive:
        assert {name: archive.read(name) for name in archive.namelist()} == dict.fromkeys(
            ["old/notes.txt", "report.txt", "same.txt"], b"good"
        )
    page.press("Restore this folder")
    page.shows("Restore 2 files? old/notes.txt report.txt")
    page.press("Restore")
    page.shows("Restored 2 files.")
    assert [user.content(f"work/{name}.txt") for name in ("report", "old/notes", "later")] == [b"good", b"good", b"x"]

    page.shows("later.txt")
    page.press("Actions for report.txt", "Versions and health")
    page.shows("7 B")
    page.picture("versions")
    page.press("Restore")
    wait_for(lambda: user.content("work/report.txt") == b"garbage", "the earlier version")


def test_moment_before_a_mass_replacement_is_offered(page, user):
    for content in (b"good", b"garbage"):
        for number in range(20):
            user.put(f"work/{number}.txt", content)
    page.get(user.link)
    page.press("More…", "Show this folder as it was")
    page.shows("Before 20 of 20 files in “work” were deleted or replaced")
    page.picture("mass-change")
    moment = page.all("dialog .moments button")[0]
    assert moment.value_of_css_property("border-top-color") != "rgba(0, 0, 0, 0)"
    moment.send_keys(Keys.ENTER)
    page.press("Restore this folder")
    page.shows("Restore 20 files?")
    page.press("Restore")
    page.shows("Restored 20 files.")
    assert {user.content(name) for name in user.ids()} == {b"good"}


def test_folder_of_50000_files_has_few_rows_and_is_sorted_and_searched_as_a_whole(page, network, user):
    headers = {"Authorization": f"Bearer {user.token}"}
    for start in range(0, 50_000, 1_000):
        names = (f"{user.folder}scan {number}.txt" for number in range(start, start + 1_000))
        files = [
            {"file_id": name, "file_name": "scan", "file_size": 0, "file_hash": "empty", "chunks": []} for name in names
        ]
        requests.post(
            f"{network.endpoint}/api/v1/files", json={"files": files}, headers=headers, verify=network.ca
        ).raise_for_status()
    page.get(user.link)
    page.until(lambda: page.find("Select all", "input"))
    page.shows("200 of 50,000")
    assert page.names() == [f"scan {number}.txt" for number in range(200)]
    page.press("Sort by name", "Next page")
    page.until(lambda: page.names()[0] == "scan 49799.txt")
    page.tick("all")
    page.shows("50,000 selected")
    page.fill("Search this folder", "43210")
    page.lists("scan 43210.txt")


def test_history_is_shown_with_the_room_that_it_has(page, network, user):
    wait_for(lambda: network.command("policy", "list")["shared_history_budget"], "the counting of history")
    network.command("policy", "set", user.folder, "--quota", "400")
    user.put("mail", b"1" * 300)
    user.put("mail", b"2" * 300)
    page.get(user.link)
    page.shows("History: 300 B of 500 B")
