// The templates of all pages. A value in a template only ever becomes text, never markup.

export { html, nothing, render, svg } from "./lit-html-3.3.3/lit-html.js";
