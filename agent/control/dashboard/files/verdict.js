// Shows the agent's verdict on an order. The dashboard does not judge results itself.

import { isolate } from "./bidi.js";

/**
 * @typedef {object} Verdict
 * @property {boolean} over
 * @property {{kind: string, node?: string, text: string, hint?: string}[]} [problems] the worst first
 * @property {string[]} [may_go_on] the ways in which access may continue without a failure
 */

const limit = 5;
const noMatch = ["no-match", "other-name"]; // the second is in older records

/**
 * matchedNobody reports whether a request's only failure is that it matched nobody.
 * @param {Verdict} verdict
 * @returns {boolean}
 */
export function matchedNobody(verdict) {
  if (verdict.may_go_on?.length !== 1) return false;

  // The agent only reports no-match if all problems are warnings. Beside other-name, they may be failures.
  const [way] = verdict.may_go_on;
  return way === "no-match" || (way === "other-name" && !verdict.problems?.length);
}

/**
 * problems lists the first problems in one line. It is empty if there are none.
 * @param {Verdict} verdict
 * @returns {string}
 */
export function problems(verdict) {
  const all = verdict.problems ?? [];
  const texts = all.slice(0, limit).map((p) => isolate(p.text));
  if (all.length > limit) texts.push(`and ${all.length - limit} more`);
  const ways = (verdict.may_go_on ?? []).filter((way) => !noMatch.includes(way));
  if (ways.length) texts.push(`access may continue: ${ways.join(", ")}`);
  if (verdict.may_go_on?.some((way) => noMatch.includes(way))) texts.push("the request didn't match anyone");

  return texts.join("; ");
}
