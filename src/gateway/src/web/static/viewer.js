// A dialog with the preview of one file, and with ways to the next and the previous one.

import { Dialog } from "./dialogs.js";
import { count, escaped, size } from "./format.js";
import { html, nothing } from "./html.js";
import { nameOf } from "./names.js";
import { iconButton, time } from "./parts.js";
import { showPreview } from "./previews.js";

/** @typedef {import("./api.js").Entry} Entry */

/** Distance in pixels from which a touch counts as a swipe. */
const SWIPE = 60;

/**
 * @param {Entry} first
 * @param {Entry[]} files
 * @param {(file: Entry, close: () => void) => unknown} actionsFor
 */
export function showViewer(first, files, actionsFor) {
  const shown = new Dialog("", nothing, "viewer");
  let position = files.indexOf(first);
  let touchedAt = 0;

  /** @param {TouchEvent} event */
  const touch = (event) => {
    touchedAt = event.touches[0]?.screenX ?? 0;
  };
  /** @param {TouchEvent} event */
  const swipe = (event) => {
    const distance = (event.changedTouches[0]?.screenX ?? touchedAt) - touchedAt;
    const isZoomed = (visualViewport?.scale ?? 1) > 1;
    if (Math.abs(distance) > SWIPE && !isZoomed && shown.element.querySelector("img")) move(distance < 0 ? 1 : -1);
  };
  const steps = () => html`<div class="steps">
    ${iconButton("previous", "Previous file", () => move(-1), position === 0)}
    <small>${count(position + 1)} of ${count(files.length)}</small>
    ${iconButton("next", "Next file", () => move(1), position === files.length - 1)}
  </div>`;

  /** @param {number} step */
  const move = (step) => {
    const file = files[position + step];
    if (!file) return;
    position += step;
    shown.title = escaped(nameOf(file.id));
    shown.element.querySelector("[role=alert]")?.replaceChildren();
    showPreview(file, (content) => {
      // The user may have gone on to another file.
      if (file !== files[position]) return;
      shown.draw(html`<div class="stage" @touchstart=${touch} @touchend=${swipe}>${content}</div>
        <div class="row" tabindex="-1">
          ${files.length > 1 ? steps() : nothing}
          <small class="facts">${size(file.size)} · ${time(file.modified)}</small>
          <div class="buttons">${actionsFor(file, () => shown.close())}</div>
        </div>`);
    });
  };

  shown.element.onkeydown = (event) => {
    const needsArrows = event.target instanceof HTMLMediaElement || event.target instanceof HTMLPreElement;
    if (needsArrows || event.altKey) return;
    if (event.key === "ArrowLeft") move(-1);
    if (event.key === "ArrowRight") move(1);
  };
  closeWithBackButton(shown.element);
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
