// Shows the agent's verdict on an order. The dashboard does not judge results itself.

import { isolate } from "./bidi.js";

/**
 * @typedef {object} Verdict
 * @property {boolean} over
 * @property {{kind: string, node?: string, text: string, hint?: string}[]} [problems] the worst first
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

  return texts.join("; ");
}

/**
 * explain returns the problems and what to do about them, in sentences. It is empty if there are none.
 * @param {Verdict} verdict
 * @returns {string}
 */
export function explain(verdict) {
  if (!verdict.problems?.length) return "";

  const title = verdict.over ? "Warning" : "Access may not be over";
  const hints = [...new Set(verdict.problems.map((p) => `Hint: ${isolate(p.hint)}.`))];
  return [`${title}: ${problems(verdict)}.`, ...hints].join(" ");
}
