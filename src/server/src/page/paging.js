// Reads lists, which come in pages. A page can be short or empty, so only a missing token shows the end.

/** @typedef {{next_page_token?: string | null}} Page */

/**
 * Yields the pages of a list. Each is requested only when it is needed.
 * @template {Page} P
 * @param {(token: string | undefined) => Promise<P>} readPage
 * @param {string} [start] the token of the first page
 * @returns {AsyncGenerator<P>}
 */
export async function* pagesOf(readPage, start) {
  let token = start;
  do {
    const page = await readPage(token);
    yield page;
    const next = page.next_page_token || undefined;
    if (next && next === token) throw new Error("The list is incomplete: one of its pages refers to itself.");
    token = next;
  } while (token);
}

/**
 * Returns the items of a list, or its first ones.
 * @param {(token: string | undefined) => Promise<Page & {items: any[]}>} readPage
 * @param {number} [limit]
 * @returns {Promise<any[]>}
 */
export async function itemsOf(readPage, limit = Infinity) {
  const items = [];
  for await (const page of pagesOf(readPage)) {
    items.push(...page.items);
    if (items.length >= limit) break;
  }
  return items.slice(0, limit);
}
