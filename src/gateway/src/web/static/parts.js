// Elements, dialogs and formats. Texts only ever become text nodes.

/** @typedef {Node | string} Child */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Partial<HTMLElementTagNameMap[Tag]>} properties @param {Child[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children);
  return created;
}

/** @param {unknown} error */
export const explain = (error) => (error instanceof Error ? error.message : String(error));

export const errorLine = () => element("p", { className: "error", role: "alert" });

/** Shows an error in the top dialog, or else on the page. @param {unknown} error */
export function report(error) {
  [...document.querySelectorAll("[role=alert]")].at(-1)?.replaceChildren(explain(error));
}

/** @param {string} label @param {() => unknown} action */
export function button(label, action, className = "") {
  return element(
    "button",
    { type: "button", className, onclick: () => Promise.resolve().then(action).catch(report) },
    label,
  );
}

/** @param {Child[]} children */
export const buttons = (...children) => element("div", { className: "buttons" }, ...children);

/** @param {string} label @param {HTMLElement} input */
export const field = (label, input) => element("label", {}, label, input);

/** @param {string} label @param {string} value */
export function copyable(label, value) {
  const input = element("input", { value, readOnly: true });
  input.onfocus = () => input.select();
  return field(label, input);
}

/** @param {string} title @param {Child[]} children */
export function dialog(title, ...children) {
  const shown = element("dialog", { ariaLabel: title });
  const head = element(
    "div",
    { className: "row" },
    element("h2", {}, title),
    button("Close", () => shown.close()),
  );
  shown.append(element("div", { className: "stack" }, head, errorLine(), ...children));
  shown.onclose = () => shown.remove();
  document.body.append(shown);
  shown.showModal();
  return shown;
}

/**
 * Shows a form until its action has succeeded. Resolves to false if it was closed before.
 * @param {string} title @param {Child[]} content @param {string} verb @param {() => unknown} action
 * @returns {Promise<boolean>}
 */
export function ask(title, content, verb, action) {
  const submit = element("button", { className: verb === "Delete" ? "danger" : "primary" }, verb);
  const form = element("form", {}, ...content, buttons(submit));
  const shown = dialog(title, form);
  form.querySelector("input")?.focus();
  form.onsubmit = async (event) => {
    event.preventDefault();
    submit.disabled = true;
    try {
      await action();
      shown.close(verb);
    } catch (error) {
      report(error);
    }
    submit.disabled = false;
  };
  return new Promise((resolve) => shown.addEventListener("close", () => resolve(shown.returnValue === verb)));
}

/** Asks the page to list its folder again. */
export const changed = () => dispatchEvent(new Event("fileschange"));

/** @param {number} count */
export function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  return `${(count / 1024 ** power).toFixed(power && 1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} seconds */
export const time = (seconds) =>
  new Date(seconds * 1000).toLocaleString([], { dateStyle: "medium", timeStyle: "medium" });
