// SPDX-License-Identifier: Apache-2.0

// Accesses as a file for a spreadsheet. It is the same as that of `curfew audit accesses --csv`.

import { element, utcOffset } from "./dom.js";

/** @typedef {import("./accesses.js").Access} Access */

const byteOrderMark = "\uFEFF"; // tells Excel that a file is in UTF-8

// A spreadsheet can take these for a formula, a number, a truth value or a date.
const notPlainText =
  /^\P{L}|^(true|false) *$|^(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-/., ]*\d[-/., \d]*$/iu;

// In many countries, a spreadsheet begins a new cell after a semicolon.
const formulaAfterSemicolon = /;([ "]*[-=+@])/g;

/** @type {Record<string, (a: Access) => string>} */
const columns = {
  person: (a) => text(a.user_name || a.email || a.subject),
  service: (a) => text(a.service),
  account: (a) => text(a.account),
  node: (a) => text(a.node),
  from: (a) => timestamp(a.from),
  to: (a) => timestamp(a.to),
  ended: (a) => text(a.ended),
  connections: (a) => String(a.connections),
  note: (a) => text(note(a)),
  subject: (a) => text(a.subject),
  issuer: (a) => text(a.issuer),
  email: (a) => text(a.email),
  source: (a) => text(a.source),
  session: (a) => text(a.session),
  grants: (a) => text(a.grants?.join(", ")),
};

/**
 * text returns a cell that a spreadsheet shows as text. It has no line break.
 * @param {string} [value]
 * @returns {string}
 */
function text(value = "") {
  let cell = value
    .replace(/(?! )\p{Zs}/gu, (space) => `\\u${space.charCodeAt(0).toString(16).padStart(4, "0")}`)
    .replace(/[\p{C}\p{Zl}\p{Zp}]/gu, "\uFFFD")
    .replace(formulaAfterSemicolon, ";'$1");
  if (notPlainText.test(cell)) cell = `'${cell}`;

  return /[",]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;
}

/**
 * timestamp returns RFC 3339 in the browser's zone.
 * @param {string} [time]
 * @returns {string}
 */
function timestamp(time) {
  if (!time) return "";

  const shifted = new Date(Date.parse(time) - new Date(time).getTimezoneOffset() * 60_000);
  return shifted.toISOString().slice(0, 19) + (utcOffset(time) || "Z");
}

/**
 * note says what the trail does not know about an access.
 * @param {Access} a
 * @returns {string}
 */
function note(a) {
  const notes = [];
  if (a.from_unknown) notes.push("start not recorded");
  if (a.ended === "unknown") notes.push(`last seen ${timestamp(a.last_seen)}`);
  if (a.ended_by) notes.push(`ended by ${timestamp(a.ended_by)}: ${a.limited_by}`);
  if (a.summed) notes.push("may include pauses");
  return notes.join(", ");
}

const line = (/** @type {string[]} */ cells) => `${cells.join(",")}\r\n`;

/**
 * saveCSV downloads a file.
 * @param {string} name
 * @param {Access[]} accesses
 */
export function saveCSV(name, accesses) {
  const rows = accesses.map((a) => line(Object.values(columns).map((cell) => cell(a))));
  const file = new Blob([byteOrderMark, line(Object.keys(columns)), rows.join("")], { type: "text/csv" });

  const href = URL.createObjectURL(file);
  element("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000); // some browsers ask first, and read the file later
}
