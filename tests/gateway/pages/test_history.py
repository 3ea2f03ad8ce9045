"""The history of files that were renamed, deleted or replaced, and lists with empty pages."""

import datetime
import time

from lib.launcher import wait_for


def rename(page, old, new):
    page.press(f"Actions for {old}", "Rename")
    page.fill("New name", new)
    page.press("Rename")
    page.until(lambda: new in page.names() and old not in page.names(), "the new name")


def test_versions_and_deleted_files_follow_a_rename(page, user):
    user.put("work/draft.txt", b"first")
    user.put("work/draft.txt", b"the second")
    user.put("work/gone.txt", b"gone")
    user.file("DELETE", "work/gone.txt").raise_for_status()
    page.get(user.link)
    rename(page, "work", "archive")
    page.press("archive")
    rename(page, "draft.txt", "letter.txt")
    page.press("Actions for letter.txt", "Versions and health")
    page.shows(f"5 B · as “{user.folder}work/draft.txt”")
    page.press("Download")
    assert page.downloaded("letter.txt").read_bytes() == b"first"
    page.press("Restore")
    wait_for(lambda: user.content("archive/letter.txt") == b"first", "the earlier version")

    page.refresh()
    page.press("Deleted files", "Restore gone.txt")
    page.lists("gone.txt", "letter.txt")
    assert user.ids() == ["archive/gone.txt", "archive/letter.txt"]


def test_deleted_file_is_listed_after_another_has_had_its_name(page, user):
    user.put("report.txt", b"report")
    user.put("draft.txt", b"draft")
    user.file("DELETE", "report.txt").raise_for_status()
    page.get(user.link)
    rename(page, "draft.txt", "report.txt")
    page.press("Undo")
    page.lists("draft.txt")
    page.press("Deleted files", "Restore report.txt")
    page.lists("draft.txt", "report.txt")
    assert user.content("report.txt") == b"report"


def test_deleted_folder_returns_with_what_it_held_and_can_be_opened(page, user):
    for number in range(6):
        user.put(f"holiday/{number}.jpg")
    for number in range(4):
        user.file("DELETE", f"holiday/{number}.jpg").raise_for_status()
    page.get(user.link)
    page.press("Actions for holiday", "Delete")
    page.shows("This deletes 2 files")
    page.press("Delete")
    page.shows("Deleted 2 files.")
    page.press("Deleted files", "Open holiday")
    page.shows("Restore all 6 files")
    page.press("Close", "Deleted files")
    page.shows("holiday 2 files")
    page.picture("deleted-folder")
    page.press("Restore holiday")
    page.shows("Restored 2 files.")
    assert user.ids() == ["holiday/4.jpg", "holiday/5.jpg"]


def test_past_view_keeps_its_content_when_a_file_is_replaced(page, user):
    user.put("notes.txt", b"as it was")
    moment = time.time() + 0.1
    wait_for(lambda: time.time() > moment + 0.1, "the moment")
    at = datetime.datetime.fromtimestamp(moment, datetime.timezone.utc).strftime("%FT%T.%fZ")
    page.get(user.link)
    page.lists("notes.txt")
    page.get(f"{user.url}/#folder={user.folder}&at={at}")
    page.shows("This is the folder as it was")
    page.lists("notes.txt")
    user.put("notes.txt", b"replaced")
    page.press("notes.txt")
    page.shows("as it was 9 B")
    page.press("Restore")
    page.shows("Restore 1 file?")
    page.press("Restore")
    wait_for(lambda: user.content("notes.txt") == b"as it was", "the restore")


def test_upload_of_a_look_alike_asks_and_keeps_the_stored_name(page, user, tmp_path):
    stored = "Bu\u0308ro.txt"
    user.put(stored, b"from a Mac")
    (tmp_path / "B\xfcro.txt").write_bytes(b"typed")
    page.get(user.link)
    page.drop(tmp_path / "B\xfcro.txt")
    page.shows("1 name is already taken")
    page.press("Replace")
    wait_for(lambda: user.content(stored) == b"typed", "the upload")
    assert user.ids() == [stored]


def test_pages_are_read_past_empty_ones_and_never_in_a_circle(page, gateway):
    page.get(gateway.http)
    script = """
    const [pages, done] = arguments;
    import("./page/paging.js")
      .then(({ itemsOf }) => itemsOf(async (token) => pages[Number(token ?? 0)]))
      .then(done, (error) => done(error.message));
    """

    def read(*pages):
        return page.execute_async_script(script, [{"items": items, "next_page_token": to} for items, to in pages])

    assert read(([], "1"), (["a"], "2"), ([], "3"), ([], "4"), (["b"], "")) == ["a", "b"]
    assert "refers to itself" in read((["a"], "1"), ([], "1"))
