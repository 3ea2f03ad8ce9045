// Starts the page, and connects its parts.

import * as changes from "./changes.js";
import { close, details, open, reload } from "./details.js";
import { render } from "./html.js";
import * as polling from "./polling.js";
import { onDraw, update } from "./state.js";
import { panel } from "./views/details.js";
import { setWidth } from "./views/node_map.js";
import { page } from "./views/page.js";
import { showIfNeeded, signInWithLink } from "./views/sign_in.js";

const root = /** @type {HTMLElement} */ (document.getElementById("page"));
const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("details"));

onDraw(() => {
  render(page(), root);
  render(panel(), dialog);
  if (details.subject && !dialog.open) dialog.showModal();
  if (!details.subject && dialog.open) dialog.close();
  showIfNeeded();
});

async function follow() {
  if (document.hidden) {
    polling.stop();
    changes.stop();
  } else if (await polling.start()) {
    changes.start();
    reload();
  }
}

document.addEventListener("visibilitychange", follow);
window.addEventListener("hashchange", () => (signInWithLink() ? location.reload() : open()));
window.addEventListener("changed", reload);
window.addEventListener("signed-in", follow);
dialog.addEventListener("close", close);
dialog.addEventListener("click", (event) => {
  // The area around the panel belongs to the dialog itself.
  if (event.target === dialog) dialog.close();
});
document.addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof HTMLInputElement || event.target instanceof HTMLSelectElement;
  if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey || document.querySelector("dialog[open]")) return;
  event.preventDefault();
  document.getElementById("search")?.focus();
});
new ResizeObserver(() => {
  const column = document.querySelector("#nodes .title");
  if (column && setWidth(column.clientWidth)) update();
}).observe(root);

signInWithLink();
open();
follow();
