// Small helpers for elements, texts and numbers.

import { allowWrapping } from "./wrap.js";

export const byID = (id) => document.getElementById(id);

// element returns a new element. Properties are set on it; children are elements or texts. Texts are never parsed as HTML.
export function element(name, properties = {}, ...children) {
  const e = document.createElement(name);
  Object.assign(e, properties);
  e.append(...children.filter((c) => c !== null && c !== undefined && c !== ""));
  return e;
}

export const count = (n) => n.toLocaleString("en");

export function plural(n, word) {
  return `${count(n)} ${word}${n === 1 ? "" : "s"}`;
}

export function bytes(n) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (n >= 1000 && unit < units.length - 1) {
    n /= 1000;
    unit++;
  }
  return `${n < 10 && unit > 0 ? n.toFixed(1) : Math.round(n)} ${units[unit]}`;
}

// duration returns the two largest units of a number of seconds.
export function duration(seconds) {
  const s = Math.max(0, Math.floor(seconds));
  if (s < 60) return `${s} s`;
  if (s < 600) return `${Math.floor(s / 60)} m ${s % 60} s`;
  if (s < 3600) return `${Math.floor(s / 60)} m`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} m`;
  return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`;
}

export function took(seconds) {
  return seconds < 1 ? `${Math.max(1, Math.round(seconds * 1000))} ms` : `${seconds.toFixed(1)} s`;
}

// words returns a code such as idle-timeout as words.
export const words = (code) => (code || "").replaceAll("-", " ");

/**
 * utcOffset returns the offset of the browser's zone at a time, such as +01:00. It returns "" for none.
 * @param {string} time
 * @returns {string}
 */
export function utcOffset(time) {
  const minutes = -new Date(time).getTimezoneOffset();
  if (!minutes) return "";

  const hoursAndMinutes = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  return (minutes < 0 ? "-" : "+") + hoursAndMinutes;
}

/**
 * clock returns a time of day in the browser's zone, such as 14:05:00 UTC+1. The offset relates it to the agent's own
 * texts, which are in UTC.
 * @param {string} time
 * @returns {string}
 */
export function clock(time) {
  const offset = utcOffset(time).replace(":00", "").replace(/^(.)0/, "$1");
  return `${new Date(time).toLocaleTimeString("en-GB")} UTC${offset}`;
}

// notify shows the state of the page above it, and to screen readers. For the result of an action, see results.js.
export function notify(text, bad = false) {
  const notice = byID("notice");
  notice.textContent = text;
  notice.className = bad ? "bad" : "";
  notice.hidden = text === "";
}

/**
 * fill replaces the rows of a table. Each cell gets the title of its column, which narrow screens show beside it.
 * @param {string} id of the table's body
 * @param {HTMLTableRowElement[]} rows
 */
export const fill = (id, rows) => fillBody(byID(id), rows);

/**
 * fillBody is fill for a table that need not be on the page.
 * @param {HTMLTableSectionElement} body
 * @param {HTMLTableRowElement[]} rows
 */
export function fillBody(body, rows) {
  const titles = body.parentElement.tHead.rows[0].cells;
  for (const row of rows) {
    for (const cell of [...row.cells].slice(1)) cell.dataset.title = titles[cell.cellIndex].firstChild.textContent;
    allowWrapping(row);
  }
  body.replaceChildren(...rows);
}
