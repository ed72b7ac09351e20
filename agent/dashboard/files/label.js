// The name of a user in lists.

import { isolate } from "./bidi.js";

/**
 * label returns the name that lists show, as session.Identity.Label does.
 * @param {{user_name?: string, email?: string, subject?: string}} user an audit record, one of its sessions, or an event
 * @returns {string} empty if there is no user
 */
export const label = (user) => isolate(user.user_name || user.email || user.subject);

/** @typedef {{issuer?: string, user_name?: string, email?: string, subject?: string}} User */

/**
 * namesakes tells apart the people in a list who have the same name, as the Go package of that name does.
 * @param {User[]} users
 * @returns {(user: User) => string} a suffix such as " at idp.example"; empty for a user without a namesake
 */
export function namesakes(users) {
  const host = (issuer = "") => issuer.match(/:\/\/([^/]+)/)?.[1] ?? issuer;
  /** @type {Map<string, Set<string>>} */
  const issuers = new Map();
  for (const user of users) {
    if (user.issuer) issuers.set(label(user), (issuers.get(label(user)) ?? new Set()).add(user.issuer));
  }
  return (user) => {
    const others = [...(issuers.get(label(user)) ?? [])].filter((issuer) => issuer !== user.issuer);
    if (!user.issuer || !others.length) return "";
    const sharesHost = others.some((issuer) => host(issuer) === host(user.issuer));
    return ` at ${isolate(sharesHost ? user.issuer.replace(/^https:\/\//, "") : host(user.issuer))}`;
  };
}
