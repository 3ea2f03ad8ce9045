"""Links, from both sides."""

import os
import zipfile

import pytest
from browser import browser, photo
from support import MIB


@pytest.fixture
def friend(tmp_path):
    with browser(tmp_path / "friend") as page:
        yield page


def test_friend_sees_a_file_until_its_link_is_withdrawn(page, friend, user):
    user.put("recipe.txt", b"two eggs")
    page.get(user.link)
    page.press("Actions for recipe.txt", "Share", "Create link")
    link = page.value("Link")
    assert not page.find("Create link"), "a double click makes no second one"
    page.picture("share")
    friend.get(link)
    friend.shows("two eggs")
    friend.picture("shared-file")
    friend.press("Download")
    assert friend.downloaded("recipe.txt").read_bytes() == b"two eggs"

    page.press("Close", "Your links")
    assert page.value("Link") == link
    page.picture("links")
    page.press("Withdraw")
    page.shows("You have no links.")
    friend.refresh()
    friend.shows("This link has ended")
    friend.picture("ended")
    friend.get(link[:-5])
    friend.shows("This link is incomplete")


def test_friend_browses_a_folder_until_it_is_deleted(page, friend, user):
    for number in range(4):
        user.put(f"holiday/{number}.png", photo(number))
    user.put("holiday/tickets/train.txt", b"train")
    user.put("private.txt")
    page.get(user.link)
    page.press("Actions for holiday", "Share", "Create link")
    friend.get(page.value("Link"))
    friend.lists("tickets", "0.png", "1.png", "2.png", "3.png")
    friend.until(lambda: len(friend.all(".picture img")) == 4)
    friend.picture("shared-folder")
    friend.press("tickets", "train.txt")
    friend.shows("train.txt train")
    friend.press("Close", "holiday")
    friend.shows("0.png")
    friend.press("Download all")
    with zipfile.ZipFile(friend.downloaded("holiday.zip")) as archive:
        assert archive.namelist() == ["0.png", "1.png", "2.png", "3.png", "tickets/train.txt"]

    page.press("Close", "Actions for holiday", "Delete")
    page.shows("1 link that you have shared will stop working, even if you undo this.")
    page.press("Delete")
    page.shows("Deleted 5 files.")
    user.put("holiday/next year.txt")
    friend.press("Download all")
    friend.shows("This link has ended")


def test_friend_drops_files_up_to_a_size_without_seeing_or_replacing_others(page, friend, user, tmp_path):
    user.put("party/photo.jpg", b"the owner's")
    page.get(user.link)
    page.press("Actions for party", "Share")
    page.choose("People can", "Only add files")
    page.fill("In all, up to (MiB)", "10")
    page.press("Create link")
    friend.get(page.value("Link"))
    page.picture("share-drop")
    friend.shows("There is room for 10.0 MiB.")
    contents = {"photo.jpg": b"the friend's", "film.mp4": os.urandom(9 * MIB), "more.mp4": bytes(2 * MIB)}
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    friend.drop(tmp_path / "photo.jpg", tmp_path / "film.mp4")
    friend.shows("Uploaded 2 files")
    friend.drop(tmp_path / "more.mp4")
    friend.shows("This link has no room left for the file.")
    friend.picture("drop")
    assert "photo" not in friend.text()
    assert {name: user.content(name) for name in user.ids() if name != "party/"} == {
        "party/film.mp4": contents["film.mp4"],
        "party/photo (2).jpg": b"the friend's",
        "party/photo.jpg": b"the owner's",
    }
    page.press("Close", "Your links")
    page.shows("9.0 MiB of 10.0 MiB used")


def test_room_for_dropping_is_no_more_than_the_quota_leaves(friend, network, user):
    network.command("policy", "set", user.folder, "--quota=3MiB")
    user.put("old", bytes(MIB))
    friend.get(user.url + user.share("inbox/", method="DROP", max_size=100 * MIB)["page"])
    friend.shows("There is room for 2.0 MiB.")
