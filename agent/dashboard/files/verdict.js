// Shows the agent's verdict on an order. The dashboard does not judge results itself.

import { isolate, isolateNames } from "./bidi.js";
import { element, notify } from "./dom.js";
import { part } from "./parts.js";

/**
 * @typedef {object} Verdict
 * @property {boolean} over
 * @property {{kind: string, node?: string, text: string, hint?: string}[]} [problems] the worst first
 * @property {string[]} [may_go_on] the ways in which access may continue without a failure
 */

const limit = 5;

/**
 * problems lists the first problems in one line. It is empty if there are none.
 * @param {Verdict} verdict
 * @returns {string}
 */
export function problems(verdict) {
  const all = verdict.problems ?? [];
  const texts = all.slice(0, limit).map((p) => isolate(p.text));
  if (all.length > limit) texts.push(`and ${all.length - limit} more`);
  if (verdict.may_go_on) texts.push(`access may continue: ${verdict.may_go_on.join(", ")}`);

  return texts.join("; ");
}

/**
 * The agent's words about an order, from the Go package orderreport.
 * @typedef {object} Report
 * @property {"good" | "warn" | "bad"} level
 * @property {string} verdict
 * @property {string[]} [details]
 * @property {string} [unseen]
 * @property {string[]} [warnings]
 * @property {string[]} [hints]
 */

/**
 * showReport shows a report above the page: the verdict first, in its colour.
 * @param {Report} report
 */
export function showReport({ level, verdict, details = [], unseen, warnings = [], hints = [] }) {
  const lines = [...warnings.map((text) => `warning: ${text}`), ...details, ...hints.map((text) => `hint: ${text}`)];
  if (unseen) lines.push(unseen);

  notify(verdict);
  part("notice").className = level;
  part("notice").replaceChildren(
    element("strong", {}, isolateNames(verdict)),
    ...lines.map((line) => element("span", {}, isolateNames(line))));
  document.dispatchEvent(new Event("ordered"));
}
