// SPDX-License-Identifier: Apache-2.0

// A form that searches the audit trails of all nodes, page by page.

import { ask, get } from "./api.js";
import { count, fill } from "./dom.js";
import { emptyRow, field, part, say, showNotices } from "./parts.js";

const pageSize = 200;
const largePageSize = 2000; // for a whole search
const maxResults = 200_000; // of a whole search, which the browser holds in memory

/** @typedef {{since: number, until: number}} Period in ms since 1970; until is the first instant after it */
/** @typedef {{text: string, hint?: string, incomplete?: boolean}} Notice */

/**
 * @template T
 * @typedef {object} Options
 * @property {string} view begins the IDs of its elements
 * @property {"records" | "accesses"} list the route below audit/, and the field of its answer
 * @property {string} noun for one result
 * @property {number} days that the period has at first, with today
 * @property {number} columns of the table
 * @property {(results: T[], period: Period) => HTMLTableRowElement[]} rows gets the newest result first
 */

/**
 * midnight returns the beginning of a day in the browser's zone.
 * @param {string} date such as 2030-03-12
 * @param {number} [later] days
 * @returns {number}
 */
function midnight(date, later = 0) {
  const [year, month, day] = date.split("-").map(Number);
  return new Date(year, month - 1, day + later).getTime();
}

/**
 * daysAgo returns a date in the browser's zone, for a field.
 * @param {number} days
 * @param {Date} [now]
 * @returns {string}
 */
export function daysAgo(days, now = new Date()) {
  return new Date(Date.UTC(now.getFullYear(), now.getMonth(), now.getDate() - days)).toISOString().slice(0, 10);
}

/**
 * Search runs only when the reader asks for it, or after an event, because it reads much of the disk.
 * @template T
 */
export class Search {
  #options;
  #latest = 0; // the number of the last request, because answers can overtake each other
  #query = new URLSearchParams();
  #period = { since: 0, until: 0 };
  #next = ""; // the cursor of the older page
  #pages = 0; // that are shown

  /** @type {T[]} */
  #results = [];

  /** @type {Map<string, Notice>} */
  #notices = new Map(); // of all pages, by text

  /** @param {Options<T>} options */
  constructor(options) {
    this.#options = options;
    this.#field("from").value = daysAgo(options.days - 1);

    this.#field("form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.start();
    });
    this.#field("older").addEventListener("click", () => this.#load(ask, this.#next));
  }

  #field(/** @type {string} */ name) {
    return field(`${this.#options.view}-${name}`);
  }

  /**
   * open searches when the view appears.
   * @param {URLSearchParams} link can fill in the form. It clears the other filters, except for the period.
   */
  open(link) {
    if (link.size > 0) {
      const form = /** @type {HTMLFormElement} */ (part(`${this.#options.view}-form`));
      for (const name of new FormData(form).keys()) this.#field(name).value = link.get(name) ?? "";
      if (link.has("from")) {
        this.#field("from").value = link.get("from") ?? "";
        this.#field("until").value = "";
      }
      this.#field("person").focus();
    }
    this.start();
  }

  /** start searches for what the form says. It returns when the first page is shown. */
  async start() {
    const form = /** @type {HTMLFormElement} */ (part(`${this.#options.view}-form`));
    if (!form.reportValidity()) return;

    const lastDay = this.#field("until").value;
    this.#period = { since: midnight(this.#field("from").value), until: lastDay ? midnight(lastDay, 1) : Infinity };
    this.#query = new URLSearchParams({ limit: String(pageSize), since: new Date(this.#period.since).toISOString() });
    if (lastDay) this.#query.set("until", new Date(this.#period.until).toISOString());
    for (const [name, value] of new FormData(form)) this.#query.set(name, String(value).trim());

    this.#pages = 0;
    this.#field("older").hidden = true; // its cursor belongs to the last search
    await this.#load(ask, "");
  }

  /**
   * whole is start, and also returns the results of all pages, oldest first. The view shows the notices of all pages.
   * @param {(found: number) => void} progress
   * @returns {Promise<{results: T[], notices: Notice[]}>}
   */
  async whole(progress) {
    const { view, list } = this.#options;
    const shown = this.start();
    const started = this.#query;
    await shown;

    const query = new URLSearchParams(started);
    query.set("limit", String(largePageSize));
    query.set("cursor", "");

    /** @type {T[]} */
    const results = [];
    do {
      progress(results.length);
      const page = await ask(`audit/${list}?${query}`);
      if (this.#query !== started) throw new Error("another search started");

      results.push(...(page[list] ?? []).reverse());
      if (results.length > maxResults) {
        throw new Error(`more than ${count(maxResults)} ${list} match. Hint: shorten the period, or use the command line`);
      }

      for (const notice of page.notices ?? []) this.#notices.set(notice.text, notice);
      query.set("cursor", page.next ?? "");
    } while (query.get("cursor"));

    const notices = [...this.#notices.values()];
    showNotices(`${view}-notices`, notices);
    return { results: results.reverse(), notices };
  }

  /** refresh repeats the search after an event, unless older pages are shown. It does not count as activity. */
  refresh() {
    if (this.#pages <= 1) this.#load(get, "");
  }

  /**
   * @param {(path: string) => Promise<any>} request
   * @param {string} cursor empty for the first page
   */
  async #load(request, cursor) {
    const number = ++this.#latest;
    const { view, list } = this.#options;
    say(`${view}-shown`, "searching…");

    try {
      const page = await request(`audit/${list}?${this.#query}&${new URLSearchParams({ cursor })}`);
      if (number === this.#latest) this.#show(page, cursor === "");
    } catch (error) {
      if (number !== this.#latest) return;
      if (cursor === "") fill(view, []); // the results of another search would mislead
      say(`${view}-shown`, "the search failed");
      showNotices(`${view}-notices`, [{ text: `The audit log can't be read: ${/** @type {Error} */ (error).message}` }]);
    }
  }

  /**
   * @param {{records?: T[], accesses?: T[], more?: boolean, next?: string, notices?: Notice[]}} page
   * @param {boolean} first
   */
  #show(page, first) {
    const { view, list, noun, columns, rows } = this.#options;
    if (first) {
      this.#results = [];
      this.#notices.clear();
      this.#pages = 0;
    }

    this.#pages++;
    this.#next = page.next ?? "";
    this.#results.push(...(page[list] ?? []).reverse());
    for (const notice of page.notices ?? []) this.#notices.set(notice.text, notice);

    const n = this.#results.length;
    const none = page.more ? "No results so far. You can continue the search." : `No ${noun} matches.`;
    const number = `${count(n)} ${n === 1 ? noun : list}`;
    fill(view, n ? rows(this.#results, this.#period) : [emptyRow(columns, none)]);
    showNotices(`${view}-notices`, [...this.#notices.values()]);
    say(`${view}-shown`, page.more ? `the newest ${number}` : number);

    const older = this.#field("older");
    if (!this.#next && document.activeElement === older) this.#field("person").focus({ preventScroll: true });
    older.hidden = !this.#next;
  }
}
