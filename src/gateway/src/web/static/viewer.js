// A dialog with the preview of one file, and with ways to the next and the previous one.

import { count, escaped, size } from "./format.js";
import { nameOf } from "./names.js";
import { box, dialog, element, explain, iconButton, paragraph, redraw, time } from "./parts.js";
import { preview } from "./previews.js";

/** @typedef {import("./api.js").Entry} Entry */

/** Distance in pixels from which a touch counts as a swipe. */
const SWIPE = 60;

/**
 * @param {Entry} first
 * @param {Entry[]} files
 * @param {(file: Entry, close: () => void) => Node[]} actionsFor
 */
export function showViewer(first, files, actionsFor) {
  const stage = box("stage");
  const footer = box("row");
  const shown = dialog("", stage, footer);
  shown.className = "viewer";
  let position = files.indexOf(first);

  /** @param {number} step */
  const move = (step) => {
    const file = files[position + step];
    if (!file) return;
    position += step;
    const name = escaped(nameOf(file.id));
    shown.ariaLabel = name;
    shown.querySelector("h2")?.replaceChildren(name);
    shown.querySelector("[role=alert]")?.replaceChildren();
    const previous = iconButton("previous", "Previous file", () => move(-1));
    const next = iconButton("next", "Next file", () => move(1));
    // A disabled button would lose the focus, and the arrow keys with it.
    previous.ariaDisabled = String(position === 0);
    next.ariaDisabled = String(position === files.length - 1);
    const place = element("small", {}, `${count(position + 1)} of ${count(files.length)}`);
    const facts = element("small", { className: "facts" }, `${size(file.size)} · ${time(file.modified)}`);
    const steps = files.length > 1 ? box("steps", previous, place, next) : "";
    redraw(footer, steps, facts, box("buttons", ...actionsFor(file, () => shown.close())));
    const loading = paragraph("Loading…", "empty");
    stage.replaceChildren(loading);
    // After another step, this text is no longer on the page, and nothing is replaced.
    preview(file).then(
      (content) => loading.replaceWith(content),
      (error) => loading.replaceWith(paragraph(explain(error), "error")),
    );
  };

  footer.tabIndex = -1;
  shown.onkeydown = (event) => {
    const needsArrows = event.target instanceof HTMLMediaElement || event.target instanceof HTMLPreElement;
    if (needsArrows || event.altKey) return;
    if (event.key === "ArrowLeft") move(-1);
    if (event.key === "ArrowRight") move(1);
  };
  let touchedAt = 0;
  stage.addEventListener("touchstart", (event) => {
    touchedAt = event.touches[0]?.screenX ?? 0;
  });
  stage.addEventListener("touchend", (event) => {
    const distance = (event.changedTouches[0]?.screenX ?? touchedAt) - touchedAt;
    const isZoomed = (visualViewport?.scale ?? 1) > 1;
    if (Math.abs(distance) > SWIPE && !isZoomed && stage.querySelector("img")) move(distance < 0 ? 1 : -1);
  });
  closeWithBackButton(shown);
  move(0);
}

/** On a phone, that is the usual way to leave a photo. @param {HTMLDialogElement} shown */
function closeWithBackButton(shown) {
  history.pushState("viewer", "");
  const close = () => shown.close();
  addEventListener("popstate", close);
  shown.addEventListener("close", () => {
    removeEventListener("popstate", close);
    if (history.state === "viewer") history.back();
  });
}
