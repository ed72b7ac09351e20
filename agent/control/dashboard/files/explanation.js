// SPDX-License-Identifier: Apache-2.0

// Shows the agent's explanation of access. The dashboard does not evaluate rules itself.

import { isolate } from "./bidi.js";
import { element, fillBody, plural } from "./dom.js";
import { namesakes } from "./label.js";
import { emptyRow, moment } from "./parts.js";

/** @typedef {{at: string, by: string}} Limit */

/**
 * @typedef {object} Condition
 * @property {string} [kind] missing for a part of a rule
 * @property {string} text
 * @property {string} result
 * @property {boolean} [refuses]
 * @property {string} [detail]
 * @property {{name: string, value: string}[]} [values]
 * @property {string} [needs] "all" or "any" of the parts
 * @property {Condition[]} [parts]
 */

/**
 * @typedef {object} Access what a new connection of one session would get
 * @property {string} user
 * @property {string} [issuer]
 * @property {string} [subject]
 * @property {string} [session]
 * @property {string} [source]
 * @property {string} source_from
 * @property {string} answer
 * @property {string} [why]
 * @property {{name: string, limit?: Limit}[]} [accounts]
 * @property {import("./grants.js").Grant[]} [grants]
 * @property {Limit[]} [limits] the earliest first
 * @property {Condition[]} [conditions]
 * @property {string[]} [notes]
 */

/**
 * @typedef {object} NodeAnswer
 * @property {string} node
 * @property {Access[]} [access]
 * @property {number} [refused_people]
 * @property {number} [omitted_sessions]
 * @property {{text: string}} way_around
 */

/**
 * @typedef {object} Explanation
 * @property {string} service
 * @property {string} [subject]
 * @property {string} [source]
 * @property {string} [at]
 * @property {string} [answer]
 * @property {NodeAnswer[]} [nodes]
 * @property {string[]} [silent_nodes]
 * @property {string[]} [outdated_nodes]
 * @property {string[]} [stopped_nodes]
 */

// Texts for the values in an explanation. A value of a later release is shown as it is.

/** @type {Record<string, string>} */
const results = { true: "yes", false: "no", unknown: "unknown" };

/** @type {Record<string, string>} */
const limits = {
  session: "the session's deadline",
  service: "the service's limit",
  rule: "a time-based rule",
  grant: "a grant's expiration",
  engine: "the policy engine's limit",
};

/** @type {Record<string, string>} */
const sources = {
  given: "as given",
  connection: "assumed from the session's newest connection",
  bound: "assumed from the session's bound address",
};

const describeLimit = (/** @type {Limit} */ l) => `${moment(l.at)} (${limits[l.by] ?? l.by})`;

/**
 * merge returns an element for each answer. Nodes whose answers look the same share one.
 * @param {Explanation} e
 * @param {(access: Access, nodes: string) => HTMLElement} describe
 * @returns {HTMLElement[]}
 */
function merge(e, describe) {
  /** @type {Map<string, {access: Access, nodes: string[]}>} */
  const answers = new Map();
  for (const n of e.nodes ?? []) {
    for (const access of n.access ?? []) {
      const key = JSON.stringify([access.issuer, access.subject, describe(access, "").textContent]);
      answers.set(key, { access, nodes: [...(answers.get(key)?.nodes ?? []), n.node] });
    }
  }

  return [...answers.values()]
    .sort((a, b) => a.access.user.localeCompare(b.access.user))
    .map(({ access, nodes }) => describe(access, nodes.join(", ")));
}

/**
 * describeWaysAround says what the nodes know about other ways to the server. Nodes that agree share a paragraph.
 * @param {Explanation} e
 * @returns {HTMLElement[]}
 */
export function describeWaysAround(e) {
  /** @type {Map<string, string[]>} */
  const nodes = new Map();
  for (const n of e.nodes ?? []) {
    const known = n.way_around.text;
    nodes.set(known, [...(nodes.get(known) ?? []), n.node]);
  }

  return [...nodes].map(([known, names]) =>
    element("p", { className: "about" }, `Direct access on ${names.join(", ")}: ${known}.`));
}

/** describePerson returns the answers about one name, with their conditions. */
export const describePerson = (/** @type {Explanation} */ e) => merge(e, describeAccess);

/**
 * @param {Access} a
 * @param {string} nodes
 * @returns {HTMLElement}
 */
function describeAccess(a, nodes) {
  const source = a.source && `${a.source} (${sources[a.source_from] ?? a.source_from})`;
  const facts = [
    ["Result", [a.answer, isolate(a.why)].filter(Boolean).join(": ")],
    ...(a.limits ?? []).map((limit, i) => [i === 0 ? "Until" : "Later", describeLimit(limit)]),
    ...(a.accounts ?? []).map(({ name, limit }) => ["Account", limit ? `${name}, until ${describeLimit(limit)}` : name]),
    ...(a.grants ?? []).map((g) => ["Grant", `${g.name} (${g.id}), from ${isolate(g.by)}: ${isolate(g.reason)}`]),
    ["Subject", a.issuer && `${isolate(a.subject)} at ${a.issuer}`],
    ["Session", a.session?.slice(0, 8)],
    ["Source", source ?? "unknown; enter one above"],
    ...(a.notes ?? []).map((note) => ["Note", isolate(note)]),
  ].filter(([, value]) => value);

  return element("div", { className: "access" },
    element("h3", {}, `${isolate(a.user)} on ${nodes}`),
    element("dl", {}, ...facts.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value)])),
    describeConditions(a.conditions ?? []));
}

/**
 * @param {Condition[]} list
 * @returns {HTMLElement}
 */
function describeConditions(list) {
  return element("ul", { className: "conditions" }, ...list.map((c) => {
    const parts = c.parts ?? [];
    const isCause = c.refuses && !parts.some((p) => p.refuses);
    const level = c.result === "true" ? "good" : c.refuses ? "bad" : "";
    const values = (c.values ?? []).map((v) => element("code", {}, `${isolate(v.name)} = ${isolate(v.value)}`));
    const details = [parts.length ? "" : isolate(c.detail), ...values].filter(Boolean);

    return element("li", {},
      element("div", { className: isCause ? "condition refuses" : "condition" },
        element("span", { className: level }, results[c.result] ?? c.result),
        element("div", {}, ...titleOf(c), " ", isCause ? element("b", { className: "bad" }, "denies access") : "",
          ...details.map((detail) => element("small", {}, detail)))),
      parts.length ? describeConditions(parts) : "");
  }));
}

/**
 * @param {Condition} c
 * @returns {(HTMLElement | string)[]}
 */
function titleOf(c) {
  if (c.kind === "account") return [element("b", {}, `account ${c.text}`)];

  const kind = c.kind ? element("b", {}, `${c.kind}: `) : "";
  if (c.parts?.length) return [kind, `${c.needs} of`];

  if (!c.kind || c.kind === "allow") return [kind, element("code", {}, isolate(c.text))];
  return [c.kind === "require" ? kind : "", isolate(c.text)]; // the others are sentences
}

/**
 * shortAccounts lists the accounts, with the end of each that ends before the access does.
 * @param {Access} a
 * @returns {string | undefined}
 */
function shortAccounts(a) {
  const end = a.limits?.length ? Date.parse(a.limits[0].at) : Infinity;
  return a.accounts
    ?.map(({ name, limit }) => limit && Date.parse(limit.at) < end ? `${name} (until ${moment(limit.at)})` : name)
    .join(", ");
}

/**
 * describePeople returns the list of the people who may connect.
 * @param {Explanation} e
 * @param {(subject: string) => void} choose is called when the reader wants the conditions for one person
 * @returns {HTMLElement}
 */
export function describePeople(e, choose) {
  const nodes = e.nodes ?? [];
  const userOf = (/** @type {Access} */ a) => ({ issuer: a.issuer, subject: a.subject, user_name: a.user });
  const all = nodes.flatMap((n) => n.access ?? []);
  const suffix = namesakes(all.map(userOf));
  const nameOf = (/** @type {Access} */ a) => isolate(a.user) + suffix(userOf(a));

  const rows = merge(e, (a, names) => {
    const onclick = () => choose(a.subject ?? a.user);
    const until = a.limits?.length ? `until ${describeLimit(a.limits[0])}` : `maybe: ${isolate(a.why)}`;
    return element("tr", {},
      element("td", {},
        element("button", { type: "button", className: "link", onclick }, nameOf(a)),
        element("small", {}, [a.session?.slice(0, 8), a.source].filter(Boolean).join(" · "))),
      element("td", {}, until, ...(a.notes ?? []).map((note) => element("small", {}, isolate(note)))),
      element("td", {}, shortAccounts(a) ?? "–"),
      element("td", {}, names));
  });

  const titles = ["Who", "May connect", "Accounts", "Nodes"].map((title) => element("th", { scope: "col" }, title));
  const table = element("table", { ariaLabel: "Who can connect" }, element("thead", {}, element("tr", {}, ...titles)));
  const isComplete = nodes.length > 0 && !e.silent_nodes?.length && !e.outdated_nodes?.length &&
    !nodes.some((n) => n.omitted_sessions);
  const none = emptyRow(titles.length,
    isComplete ? "No one with a live session can connect." : "No one is listed so far, but the list is incomplete.");
  fillBody(table.createTBody(), rows.length ? /** @type {HTMLTableRowElement[]} */ (rows) : [none]);

  const refusals = nodes.filter((n) => n.refused_people)
    .map((n) => `${n.node} refuses ${plural(n.refused_people, "other user")} with a live session.`);
  return element("div", {}, table, refusals.length ? element("p", { className: "about" }, refusals.join(" ")) : "");
}
