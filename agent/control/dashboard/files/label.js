// The name of a user in lists.

import { isolate } from "./bidi.js";

/**
 * label returns the name that lists show, as session.Identity.Label does.
 * @param {{user_name?: string, email?: string, subject?: string}} user an audit record, one of its sessions, or an event
 * @returns {string} empty if there is no user
 */
export const label = (user) => isolate(user.user_name || user.email || user.subject);

/**
 * @typedef {object} User
 * @property {string} [issuer]
 * @property {string} [subject]
 * @property {string} [user_name]
 * @property {string} [email]
 * @property {boolean} [email_unverified]
 * @property {boolean} [email_doubted]
 */

const host = (issuer = "") => issuer.match(/:\/\/([^/]+)/)?.[1] ?? issuer;

/** trustedEmail returns the email address, unless the user may have chosen it. */
export const trustedEmail = (/** @type {User} */ user) =>
  (user.email_unverified || user.email_doubted ? "" : user.email ?? "");

/**
 * fullName names one user beyond doubt, such as "jsmith · jo@example.com · 00u1a2 at idp.example".
 * @param {User} user
 * @returns {string}
 */
export function fullName(user) {
  const names = new Set([label(user), isolate(trustedEmail(user)), isolate(user.subject)]);
  names.delete("");
  return `${[...names].join(" · ")} at ${isolate(host(user.issuer))}`;
}

/**
 * namesakes tells apart the users in a list who have the same name: by their providers, and within one provider by the
 * email address or else the subject.
 * @param {User[]} users
 * @returns {(user: User) => string} a suffix such as " (jo@example.com)"; empty for a user without a namesake
 */
export function namesakes(users) {
  const provider = providers(users);
  const key = (/** @type {User} */ user) => JSON.stringify([user.issuer, label(user)]);

  /** @type {Map<string, Map<string, string | undefined>>} */
  const emails = new Map(); // by key and subject
  for (const user of users) {
    if (user.subject) emails.set(key(user), (emails.get(key(user)) ?? new Map()).set(user.subject, user.email));
  }

  return (user) => {
    const others = [...(emails.get(key(user)) ?? [])].filter(([subject]) => subject !== user.subject);
    const sharesEmail = others.some(([, email]) => email === user.email);
    const detail = isolate((!sharesEmail && trustedEmail(user)) || user.subject);
    const helps = others.length > 0 && detail !== "" && detail !== label(user);
    return (helps ? ` (${detail})` : "") + provider(user);
  };
}

/**
 * providers tells apart the users in a list who have the same name at different providers, as cli.Namesakes in Go
 * does.
 * @param {User[]} users
 * @returns {(user: User) => string} a suffix such as " at idp.example"; empty for a user without a namesake
 */
export function providers(users) {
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
