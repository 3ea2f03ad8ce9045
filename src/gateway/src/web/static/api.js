// Calls to the gateway. The token stays in this tab, and never appears in a URL.

/** @typedef {{file_id: string, file_size: number, written_at: number, content_type: string, attributes?: {kind: string, link_target: string}}} StoredFile */
/** @typedef {{file: StoredFile, safe_copies: number, version: string, deleted_at: number, expires_at: number, is_moved: boolean}} Entry */
/** @typedef {{items: Entry[], folders?: {prefix: string}[], next_page_token?: string}} Page */

export class Refusal extends Error {
  /** @param {number} status @param {{details?: string} | null} body */
  constructor(status, body) {
    super(body?.details ?? (status ? `The gateway answered with status ${status}.` : "The gateway does not answer."));
    this.status = status;
  }
}

export const token = () => sessionStorage.getItem("token") ?? "";

/** @returns {Record<string, string>} */
export const credentials = () => (token() ? { Authorization: `Bearer ${token()}` } : {});

/** @param {string} id */
export const address = (id) => `files/${encodeURIComponent(id)}`;

/** @param {string} method @param {string} path @param {object} [body] */
export async function call(method, path, body) {
  const headers = { ...credentials(), ...(body && { "Content-Type": "application/json" }) };
  const response = await fetch(path, { method, headers, body: body && JSON.stringify(body), cache: "no-store" }).catch(
    () => {
      throw new Refusal(0, null);
    },
  );
  if (!response.ok) throw new Refusal(response.status, await response.json().catch(() => null));
  return response.status === 200 ? response.json() : null;
}

/** @param {string} list @param {Record<string, string>} query */
export const read = (list, query) => call("GET", `api/${list}?${new URLSearchParams(query)}`);

/** Yields all entries below a prefix. @param {string} list @param {string} prefix */
export async function* entries(list, prefix) {
  let next = "";
  do {
    /** @type {Page} */
    const page = await read(list, { prefix, limit: "500", page_token: next });
    yield* page.items;
    next = page.next_page_token ?? "";
  } while (next);
}

/** @param {string} id @returns {Promise<{url: string, ends_with_process: boolean}>} */
export async function link(id, version = "", lifetime = "12h") {
  const made = await call("POST", "api/links", { id, version, expires_in: lifetime });
  return { ...made, url: new URL(`.${made.path}`, location.href).href };
}
