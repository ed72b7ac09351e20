// SPDX-License-Identifier: Apache-2.0

// The timeline of accesses: who was connected to which service, from when to when, and how that ended.

import { saveCSV } from "./csv.js";
import { count, duration, element, plural, words } from "./dom.js";
import { label, namesakes } from "./label.js";
import { field, moment, part, say, timeOf } from "./parts.js";
import { daysAgo, Search } from "./search.js";

/** @typedef {import("./search.js").Period} Period */

/**
 * @typedef {object} Access see api.AuditedAccess
 * @property {string} node
 * @property {string} subject
 * @property {string} [issuer]
 * @property {string} [user_name]
 * @property {string} [email]
 * @property {string} [session]
 * @property {string} [last_session]
 * @property {string} service
 * @property {string} [account]
 * @property {string} [source]
 * @property {string} from
 * @property {boolean} [from_unknown]
 * @property {string} [to]
 * @property {string} ended "open", "closed", "unknown", or a reason
 * @property {string} [last_seen]
 * @property {string} [ended_by]
 * @property {string} [limited_by]
 * @property {number} connections
 * @property {boolean} [summed]
 * @property {string[]} [grants]
 */

/** @type {Record<string, string>} */
const endings = { open: "still open", unknown: "end not recorded" };

/** @type {Record<string, string>} */
const levels = { open: "good", unknown: "warn", killed: "bad", locked: "bad" };

/**
 * The action of the record that explains each ending by a kill. A lock's is a kill or a deactivation, so all are shown.
 * @type {Record<string, string>}
 */
const killActions = { "killed": "kill", "maintenance": "kill", "connection-killed": "kill", "locked": "" };

/** @type {Search<Access>} */
export const accessSearch = new Search({ view: "accesses", list: "accesses", noun: "access", days: 1, columns: 6, rows });

/**
 * @param {Access[]} accesses
 * @param {Period} period
 * @returns {HTMLTableRowElement[]}
 */
function rows(accesses, period) {
  const axis = { since: period.since, until: Math.min(period.until, Date.now()) };
  part("accesses-axis").replaceChildren(...[axis.since, axis.until].map((time) => timeOf(new Date(time).toISOString())));

  const suffix = namesakes(accesses);
  return accesses.map((a) => {
    const name = label(a) + suffix(a);
    const before = Date.parse(a.from) < period.since ? "started before the period" : "";
    const start = a.from_unknown ? "may have started earlier" : before;
    const lasted = a.to ? `${duration((Date.parse(a.to) - Date.parse(a.from)) / 1000)}, ` : "";

    return element("tr", {},
      element("td", {}, name, element("small", {}, a.source)),
      element("td", {}, a.service, element("small", {}, `${a.account ? `as ${a.account} ` : ""}on ${a.node}`),
        a.grants && element("small", {}, `via grant ${a.grants.join(", ")}`)),
      element("td", {}, timeOf(a.from), element("small", { className: "warn" }, start)),
      element("td", {}, a.to ? timeOf(a.to) : "–"),
      element("td", { className: levels[a.ended] ?? "" }, ending(a, name),
        element("small", {}, lasted + plural(a.connections, "connection")),
        ...doubts(a).map((text) => element("small", {}, text))),
      element("td", {}, bar(a, axis)));
  });
}

/**
 * ending says how an access ended. After a kill, it is a link to the kill's record.
 * @param {Access} a
 * @param {string} name of the user
 * @returns {string | HTMLElement}
 */
function ending(a, name) {
  const text = endings[a.ended] ?? words(a.ended);
  const session = a.last_session ?? a.session;
  if (!(a.ended in killActions) || !session || !a.to) return text;

  // The record can be on a node whose clock is behind.
  const query = new URLSearchParams({ action: killActions[a.ended], session, from: daysAgo(1, new Date(a.to)) });
  return element("a", { href: `#audit?${query}`, ariaLabel: `${text}: the record for ${name} on ${a.service}` }, text);
}

/**
 * doubts says what the trail does not know about the course of an access.
 * @param {Access} a
 * @returns {string[]}
 */
function doubts(a) {
  const list = [];
  if (a.ended === "unknown" && a.last_seen) list.push(`last seen ${moment(a.last_seen)}`);
  if (a.ended_by) list.push(`ended by ${moment(a.ended_by)}: ${words(a.limited_by)}`);
  if (a.summed) list.push("may include pauses");
  return list;
}

/**
 * bar draws an access. The time in which it may have ended is hatched. The other cells say the same in words.
 * @param {Access} a
 * @param {Period} axis
 * @returns {HTMLElement}
 */
function bar(a, axis) {
  /** place returns how far a time is along the axis, in percent. A missing time is at its end. */
  const place = (/** @type {string | undefined} */ time) => {
    const share = time ? (Date.parse(time) - axis.since) / Math.max(1, axis.until - axis.since) : 1;
    return 100 * Math.min(1, Math.max(0, share));
  };

  /** @type {(from: string, to: string | undefined, className: string) => HTMLElement} */
  const span = (from, to, className) => {
    const e = element("span", { className });
    e.style.left = `min(${place(from)}%, 100% - 3px)`;
    e.style.width = `${place(to) - place(from)}%`;
    return e;
  };

  const seen = a.last_seen ?? a.from;
  const spans = a.ended === "unknown"
    ? [span(a.from, seen, "warn"), span(seen, a.ended_by, "warn perhaps")]
    : [span(a.from, a.to, levels[a.ended] ?? "")];
  return element("div", { className: "timeline", ariaHidden: "true" }, ...spans);
}

/** download saves all that the form asks for, not only the pages on the screen. */
async function download() {
  const button = field("accesses-csv");
  if (button.ariaDisabled === "true" || !button.form?.reportValidity()) return;

  button.ariaDisabled = "true"; // a disabled button would lose the focus
  try {
    const { results, notices } = await accessSearch.whole((n) => say("accesses-saved", `Collecting: ${count(n)} so far…`));
    const name = notices.some((n) => n.incomplete) ? "accesses-incomplete.csv" : "accesses.csv";
    saveCSV(name, results);

    const caveat = notices.length ? " These warnings apply to it, but aren't included in the file:" : "";
    say("accesses-saved", `${name} has ${plural(results.length, "row")}.${caveat}`);
  } catch (error) {
    say("accesses-saved", `No file was saved: ${/** @type {Error} */ (error).message}`);
  }
  button.ariaDisabled = "false";
}

part("accesses-csv").addEventListener("click", download);
part("accesses-form").addEventListener("submit", () => say("accesses-saved", ""));
addEventListener("hashchange", () => say("accesses-saved", ""));
