"""Looking at files, in the file manager and through links."""

import base64
import io
import wave

from browser import photo
from selenium.webdriver import Keys

SCRIPT = "<script>document.title = 'ran'; localStorage.setItem('ran', 'yes')</script>"
PICTURE = f"""<svg xmlns="http://www.w3.org/2000/svg" width="300" height="160">
<circle cx="150" cy="80" r="70" fill="teal"/>{SCRIPT}</svg>"""
DOCUMENT = b"""%PDF-1.1
1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj
2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj
3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]>>endobj
trailer<</Root 1 0 R>>
%%EOF"""
GREETING = "Grüße aus Köln, 5 €"
RECORDING = """
const canvas = document.createElement("canvas"), pen = canvas.getContext("2d");
const recorder = new MediaRecorder(canvas.captureStream()), parts = [], reader = new FileReader();
const timer = setInterval(() => pen.fillRect(Math.random() * 300, 0, 9, 99), 20);
recorder.ondataavailable = ({ data }) => parts.push(data) && new Blob(parts).size > 2000 && recorder.stop();
recorder.onstop = () => { clearInterval(timer); reader.readAsDataURL(new Blob(parts)); };
reader.onload = () => arguments[0](reader.result.split(",").pop());
recorder.start(100);
"""


def has_loaded(page, selector, name, value):
    page.until(
        lambda: any(one.get_property(name) == value for one in page.all(selector)), f"{selector} with {name} {value}"
    )


def test_grid_loads_only_visible_photos_and_steps_through_them(page, user):
    for number in range(60):
        user.put(f"IMG_{number}.png", photo(number))
    page.get(user.link)
    page.press("Photos")
    has_loaded(page, ".picture img", "naturalWidth", 314)
    page.picture("grid")
    assert len(page.all(".picture img")) < 45
    page.press("IMG_59.png")
    has_loaded(page, ".stage img", "naturalWidth", 359)
    page.picture("viewer")
    page.press("Previous file")
    has_loaded(page, ".stage img", "naturalWidth", 358)
    page.switch_to.active_element.send_keys(Keys.ARROW_RIGHT)
    page.shows("60 of 60")


def test_transparent_picture_has_a_light_background_in_dark_mode(page, user):
    user.put("logo.png", photo(0))
    page.resize("phone")
    page.get(user.link)
    page.press("logo.png")
    has_loaded(page, ".stage img", "naturalWidth", 300)
    assert "rgb(255, 255, 255)" in page.all(".stage img")[0].value_of_css_property("background-image")


def test_text_has_its_character_set(page, user):
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "cp1252"):
        user.put(f"{encoding}.txt", f"{GREETING} in {encoding}".encode(encoding))
    user.put("stated.txt", "Привет".encode("koi8-r"), headers={"Content-Type": "text/plain; charset=koi8-r"})
    page.get(user.link)
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "cp1252"):
        page.press(f"{encoding}.txt")
        page.shows(f"{GREETING} in {encoding}")
        page.press("Close")
    page.press("stated.txt")
    page.shows("Привет")
    page.picture("text")
    for encoding in ("utf-8", "utf-16"):
        page.get(user.url + user.share(f"{encoding}.txt")["path"])
        page.shows(GREETING)


def test_sound_video_and_documents_are_shown_to_the_owner_and_to_friends(page, user):
    page.get(user.link)
    user.put("beach.webm", base64.b64decode(page.execute_async_script(RECORDING)))
    sound = io.BytesIO()
    with wave.open(sound, "w") as file:
        file.setparams((1, 2, 8000, 0, "NONE", ""))
        file.writeframes(bytes(64_000))
    user.put("greeting.wav", sound.getvalue())
    user.put("letter.pdf", DOCUMENT)
    for name, player, fact, value in [
        ("beach.webm", "video", "videoWidth", 300),
        ("greeting.wav", "audio, video", "duration", 4),
    ]:
        page.get(user.url)
        page.press(name)
        has_loaded(page, player, fact, value)
        link = user.share(name)
        for address in (link["page"], link["path"]):
            page.get(user.url + address)
            has_loaded(page, player, fact, value)
    page.get(user.url + user.share("letter.pdf")["page"])
    # A viewer that was blocked would leave a page of another origin in the frame.
    page.until(
        lambda: (
            page.execute_script("return document.querySelector('iframe')?.contentDocument?.contentType")
            == "application/pdf"
        )
    )
    page.picture("document")


def test_names_and_content_never_run(page, user, tmp_path):
    page.get(user.link)
    for name, content in [("<img src=x onerror=alert(1)>.html", SCRIPT), ("a.svg", PICTURE)]:
        (tmp_path / name).write_text(content)
        page.drop(tmp_path / name)
        page.press(name)
        page.until(lambda: SCRIPT in page.text() or page.all(".stage img"))
        page.press("Close")
    user.put("disguised.pdf", SCRIPT.encode(), headers={"Content-Type": "application/pdf;a=b, text/html"})
    user.put("disguised.mp4", PICTURE.encode(), headers={"Content-Type": "video/a+xml"})
    for name in user.ids():
        link = user.share(name)
        page.get(user.url + link["path"])
        assert page.title != "ran"
        page.get(user.url + link["page"])
        page.shows(name)
        page.until(lambda: "Loading" not in page.text())
    assert page.execute_script("return Object.keys(localStorage)") == ["token"]
