// Dialogs: questions, forms and menus. Each has an element of its own, so one can open above another.

import { html } from "./html.js";
import { button, elementOf, guarded, iconButton, redraw } from "./parts.js";

export class Dialog {
  element = /** @type {HTMLDialogElement} */ (elementOf(html`<dialog tabindex="-1"></dialog>`));
  /** Resolves to the value with which it is closed. @type {Promise<string>} */
  closed = new Promise((resolve) => {
    this.element.addEventListener("close", () => {
      this.element.remove();
      resolve(this.element.returnValue);
    });
  });

  /** Opens it. @param {string} title @param {unknown} content */
  constructor(title, content, className = "") {
    this.title = title;
    this.element.className = className;
    this.draw(content);
    document.body.append(this.element);
    this.element.showModal();
  }

  /** @param {unknown} content */
  draw(content) {
    this.element.ariaLabel = this.title;
    const frame = html`<div class="stack">
      <div class="title"><h2>${this.title}</h2>${iconButton("close", "Close", () => this.close())}</div>
      <p class="error" role="alert"></p>
      ${content}
    </div>`;
    redraw(frame, this.element);
  }

  /** @param {string} selector */
  focus(selector) {
    /** @type {HTMLElement | null} */ (this.element.querySelector(selector))?.focus();
  }

  close(value = "") {
    this.element.close(value);
  }
}

/**
 * Asks a question. Resolves to the label of the answer, or to an empty text. The last answer is the default.
 * @param {string} title
 * @param {unknown} content
 * @param {string[]} labels
 */
export function choose(title, content, labels) {
  const usual = labels.at(-1);
  const emphasis = usual === "Delete" ? "danger" : "primary";
  const answers = labels.map((label) => button(label, () => shown.close(label), label === usual ? emphasis : ""));
  const cancel = button("Cancel", () => shown.close());
  const shown = new Dialog(title, html`${content}<div class="buttons answers">${cancel}${answers}</div>`);
  shown.focus(`.${emphasis}`);
  return shown.closed;
}

/**
 * Shows a form with one field until `check` has accepted its value. Resolves to the result, or to undefined if the form was closed
 * before.
 * @template T
 * @param {string} title
 * @param {unknown} content
 * @param {string} verb
 * @param {(value: string) => T | Promise<T>} check
 * @returns {Promise<T | undefined>}
 */
export async function ask(title, content, verb, check) {
  /** @type {T | undefined} */
  let result;
  const submit = async () => {
    result = await check(shown.element.querySelector("input")?.value ?? "");
    shown.close();
  };
  const form = html`<form class="stack" @submit=${guarded(submit)}>
    ${content}
    <div class="buttons answers">${button("Cancel", () => shown.close())}<button class="primary">${verb}</button></div>
  </form>`;
  const shown = new Dialog(title, form);
  shown.focus("input");
  await shown.closed;
  return result;
}

/**
 * Shows actions as a list, which closes before the chosen one runs.
 * @param {string} title
 * @param {[string, () => unknown][]} actions
 */
export function menu(title, actions) {
  const items = actions.map(([label, action]) =>
    button(label, () => {
      shown.close();
      return action();
    }),
  );
  const shown = new Dialog(title, html`<div class="menu">${items}</div>`, "small");
  shown.element.onclick = (event) => {
    if (event.target === shown.element) shown.close();
  };
  shown.focus(".menu button");
}

export function closeDialogs() {
  for (const open of document.querySelectorAll("dialog")) open.close();
}
