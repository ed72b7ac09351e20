// The ways in which the users of a kill may still have access.

import { isolate } from "./bidi.js";
import { stillHeld } from "./grants.js";

/**
 * @typedef {object} KillResult
 * @property {{name: string, why: string}[]} [come_back]
 * @property {{id: string, subject: string, creator: string}[]} [created_sessions]
 * @property {{subject?: string, users?: unknown[]}} [lock]
 * @property {{name: string}[]} [spared]
 * @property {string[]} [near]
 * @property {import("./grants.js").Grant[]} [grants]
 */

/** @type {Record<string, string>} */
const waysBack = {
  "no-auth-time": "without a password, because the provider does not say when it authenticates users",
  "not-required": "without a password, because of sessions.reauthenticate",
  machine: "with a new token",
};

/**
 * caveats returns a sentence for each way.
 * @param {KillResult} result
 * @returns {string[]}
 */
export function caveats(result) {
  const list = (result.come_back ?? [])
    .map((c) => `${isolate(c.name)} can come back ${waysBack[c.why] ?? ""}: a lock prevents that.`);
  for (const s of result.created_sessions ?? []) {
    const created = `${isolate(s.creator)} has created a session for ${isolate(s.subject)}`;
    list.push(`${created}, which goes on; to end it: curfew kill ${s.id.slice(0, 10)}`);
  }
  for (const s of result.spared ?? []) list.push(`${isolate(s.name)} has had that name too, and was spared.`);

  const grants = result.grants ?? [];
  list.push(...grants.slice(0, 3).map(stillHeld));
  if (grants.length > 3) list.push("More grants stay in force: see Grants.");

  if (result.lock?.subject && !result.lock.users?.length) {
    const near = (result.near ?? []).map((name) => isolate(name)).join(", ");
    list.push(`No known user has this name.${near ? ` Did you mean: ${near}?` : ""}`);
  }
  return list;
}
