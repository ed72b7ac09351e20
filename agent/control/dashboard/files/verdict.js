// Shows the agent's verdict on an order. The dashboard does not judge results itself.

import { isolate } from "./bidi.js";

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
