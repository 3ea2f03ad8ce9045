// A map of storage nodes: one cell for each, filled as far as its storage is used. All cells of a state are one path, so
// a thousand nodes take a few elements.

import { escaped, percent } from "../format.js";
import { html, nothing, svg } from "../html.js";

/** @typedef {import("../types.d.ts").NodeRecord} NodeRecord */

const WIDTH = 11;
const HEIGHT = 15;
const GAP = 3;

/** Width of the label next to a map (views.css). Narrow pages have it above. */
const LABEL = 112;
const NARROW = 600;

/** Number of cells in a row. */
let columns = 20;

/**
 * Fits the maps into a column of the page. Returns true if that changes them.
 * @param {number} width in pixels
 */
export function setWidth(width) {
  const previous = columns;
  const available = window.innerWidth > NARROW ? width - LABEL : width;
  columns = Math.max(1, Math.floor((available + GAP) / (WIDTH + GAP)));
  return columns !== previous;
}

/** Changes when the maps have to be drawn again. */
export const layout = () => columns;

/**
 * Draws nodes in this order.
 * @param {NodeRecord[]} nodes
 * @param {string} label
 */
export function nodeMap(nodes, label) {
  const paths = { outline: "", used: "", inactive: "", draining: "", maintenance: "" };
  nodes.forEach((node, index) => {
    const x = (index % columns) * (WIDTH + GAP);
    const y = Math.floor(index / columns) * (HEIGHT + GAP);
    paths.outline += `M${x} ${y}h${WIDTH}v${HEIGHT}h-${WIDTH}z`;
    if (node.status === "inactive") {
      paths.inactive += `M${x} ${y}l${WIDTH} ${HEIGHT}M${x + WIDTH} ${y}l-${WIDTH} ${HEIGHT}`;
      return;
    }
    const height = (percent(node.stats?.storage_used ?? 0, node.storage_capacity) / 100) * HEIGHT;
    paths.used += `M${x} ${(y + HEIGHT - height).toFixed(1)}h${WIDTH}V${y + HEIGHT}h-${WIDTH}z`;
    if (node.status === "draining") paths.draining += `M${x + 2} ${y + 9}l7 -6m-5 0h5v5`;
    if (node.status === "maintenance") paths.maintenance += `M${x + 4} ${y + 4}v7m3 0v-7`;
  });
  const rows = Math.ceil(nodes.length / columns);
  /** @param {MouseEvent} event */
  const at = (event) => {
    const area = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    const column = Math.floor((event.clientX - area.left) / (WIDTH + GAP));
    const row = Math.floor((event.clientY - area.top) / (HEIGHT + GAP));
    return column < columns ? nodes[row * columns + column] : undefined;
  };
  /** @param {MouseEvent} event */
  const open = (event) => {
    const node = at(event);
    if (node) location.hash = `#/node/${encodeURIComponent(node.node_id)}`;
  };
  /** @param {MouseEvent} event */
  const hint = (event) => {
    const target = document.getElementById("map-hint");
    const node = at(event);
    if (target && node) target.textContent = `${escaped(node.node_id)}: ${describe(node)}`;
  };
  return html`<svg class="map" role="img" aria-label=${label} width=${columns * (WIDTH + GAP) - GAP} height=${rows * (HEIGHT + GAP)}
    @click=${open} @pointermove=${hint}>
    ${Object.entries(paths).map(([name, path]) => (path ? svg`<path class=${name} d=${path} />` : nothing))}
  </svg>`;
}

/** @param {NodeRecord} node */
function describe({ status, stats, storage_capacity }) {
  return `${status}, ${percent(stats?.storage_used ?? 0, storage_capacity).toFixed(0)} % used`;
}
