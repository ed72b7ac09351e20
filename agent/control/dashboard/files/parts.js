// SPDX-License-Identifier: Apache-2.0

// Parts that several views have.

import { isolate } from "./bidi.js";
import { byID, clock, element } from "./dom.js";

/** part returns an element that the page always has. */
export const part = (/** @type {string} */ id) => /** @type {HTMLElement} */ (byID(id));

/** field returns a field of a form that the page always has. */
export const field = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (byID(id));

/**
 * refocus gives the focus back after an update has replaced its element. The reader may have scrolled away since.
 * @param {HTMLElement | null | undefined} successor
 */
export const refocus = (successor) => successor?.focus({ preventScroll: true });

// The month has its name, because the fields for dates follow the browser's language, which can put the month first.
const dates = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });

/** moment returns a date with the time of day, in the browser's zone. */
export const moment = (/** @type {string} */ time) => `${dates.format(new Date(time))}, ${clock(time)}`;

/** localTimes puts the times in a text of the agent, which are in UTC, into the browser's zone. */
export const localTimes = (/** @type {string} */ text = "") =>
  text.replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, (time) => (Date.parse(time) ? moment(time) : time));

/** timeOf is moment in two lines, for a table. */
export const timeOf = (/** @type {string} */ time) =>
  element("time", { dateTime: time }, clock(time), element("small", {}, dates.format(new Date(time))));

/** secondsSince returns the age of a time, by the browser's clock. */
export const secondsSince = (/** @type {string} */ time) => (Date.now() - Date.parse(time)) / 1000;

/**
 * emptyRow returns the only row of a table without entries.
 * @param {number} columns
 * @param {string} text
 * @returns {HTMLTableRowElement}
 */
export const emptyRow = (columns, text) =>
  element("tr", {}, element("td", { className: "empty", colSpan: columns }, text));

/**
 * matches reports whether each word of a filter is in one of the texts.
 * @param {string} filter
 * @param {(string | undefined)[]} texts
 * @returns {boolean}
 */
export function matches(filter, texts) {
  const all = texts.join(" ").toLowerCase();
  return filter.toLowerCase().split(/\s+/).every((word) => all.includes(word));
}

/**
 * missingNodes returns a sentence for each reason why nodes are missing from an answer, or "" if none is.
 * @param {{silent_nodes?: string[], outdated_nodes?: string[], partial_nodes?: string[]}} answer
 * @returns {string}
 */
export function missingNodes({ silent_nodes: silent, outdated_nodes: outdated, partial_nodes: partial }) {
  return [
    silent && `No response from ${silent.join(", ")}.`,
    outdated && `Too old to support this request: ${outdated.join(", ")}.`,
    partial && `Too many connections to count on ${partial.join(", ")}.`,
  ].filter(Boolean).join(" ");
}

/**
 * say sets the text of an element, and hides an empty one. The same text again is no change, so that screen readers
 * do not repeat it.
 * @param {string} id
 * @param {string} text
 */
export function say(id, text) {
  if (part(id).textContent !== text) part(id).textContent = text;
  part(id).hidden = text === "";
}

/**
 * showNotices fills a list with warnings and their hints, and hides an empty one.
 * @param {string} id
 * @param {{text: string, hint?: string}[]} notices
 */
export function showNotices(id, notices) {
  part(id).hidden = notices.length === 0;
  part(id).replaceChildren(...notices.map((notice) =>
    element("li", {}, isolate(notice.text), notice.hint && element("small", {}, `Hint: ${isolate(notice.hint)}`))));
}
