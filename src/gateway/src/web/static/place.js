// The folder that is shown. It is part of the address, so that bookmarks and the back button work.

import { escaped } from "./format.js";
import { html, nothing } from "./html.js";
import { childOf, nameOf } from "./names.js";

/** @typedef {{folder: string, at?: string, search?: string}} Place */

/** @param {string} top the folder to show if the address names none below it @returns {Place} */
export function placeInAddress(top) {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const named = (fragment.get("folder") ?? "").replace(/[^/]$/, "$&/");
  return {
    folder: named.startsWith(top) ? named : top,
    at: fragment.get("at") ?? undefined,
    search: fragment.get("search") ?? undefined,
  };
}

/** @param {Place} place */
export function fragmentOf(place) {
  const pairs = Object.entries(place).filter(([, value]) => value);
  return `#${pairs.map(([name, value]) => `${name}=${encodeURIComponent(value).replaceAll("%2F", "/")}`).join("&")}`;
}

/** @param {Place} place */
export const goTo = (place) => location.assign(fragmentOf(place));

/**
 * Returns the folders from `top` down to `folder`, as links.
 * @param {string} top
 * @param {string} folder
 * @param {(folder: string) => string} linkTo
 */
export function breadcrumbs(top, folder, linkTo) {
  const steps = [top];
  for (let step = top; step !== folder; ) {
    step = childOf(step, folder);
    steps.push(step);
  }
  const links = steps.map(
    (
      step,
    ) => html`<a href=${linkTo(step)} draggable="false" data-folder=${step} aria-current=${step === folder ? "page" : nothing}
      >${step ? escaped(nameOf(step)) : "All files"}</a>`,
  );
  return html`<nav aria-label="Folder" tabindex="-1">${links}</nav>`;
}
