// SPDX-License-Identifier: Apache-2.0

// The form that asks who may connect to a service, and why a user may or may not.

import { ask } from "./api.js";
import { isolate } from "./bidi.js";
import { plural } from "./dom.js";
import { describePeople, describePerson, describeWaysAround } from "./explanation.js";
import { field, missingNodes, moment, part, say, showNotices } from "./parts.js";
import { allowWrapping } from "./wrap.js";

/** @typedef {import("./explanation.js").Explanation} Explanation */

/** @type {Record<string, string>} */
const levels = { allowed: "good", refused: "bad", mixed: "warn", unknown: "warn" };

let latest = 0; // the number of the last question, because answers can overtake each other

/**
 * openExplanation asks the question of a link. Without one, the view stays as it is.
 * @param {URLSearchParams} link
 */
export function openExplanation(link) {
  if (!link.has("service")) return;

  for (const name of ["service", "subject", "source", "at"]) field(`explain-${name}`).value = link.get(name) ?? "";
  field("explain-subject").focus();
  explain();
}

async function explain() {
  const question = ++latest;
  const query = new URLSearchParams();
  for (const name of ["service", "subject", "source"]) query.set(name, field(`explain-${name}`).value.trim());
  if (field("explain-at").value) query.set("at", new Date(field("explain-at").value).toISOString());

  show("Querying the nodes…", "", [], []);
  try {
    const e = await ask(`explain?${query}`);
    if (question !== latest) return;

    const answers = e.subject ? describePerson(e) : [describePeople(e, choose)];
    show(headline(e), levels[e.answer] ?? "", noticesOf(e), [...answers, ...describeWaysAround(e)]);
  } catch (error) {
    if (question === latest) show(`No explanation: ${/** @type {Error} */ (error).message}`, "bad", [], []);
  }
}

/** choose asks the same question about one person of the list. */
function choose(/** @type {string} */ subject) {
  field("explain-subject").value = subject;
  field("explain-subject").focus();
  explain();
}

/**
 * @param {string} outcome
 * @param {string} level
 * @param {string[]} notices
 * @param {HTMLElement[]} details
 */
function show(outcome, level, notices, details) {
  say("explain-outcome", outcome);
  part("explain-outcome").className = `outcome ${level}`;
  showNotices("explain-notices", notices.map((text) => ({ text })));
  part("explanation").replaceChildren(...details);
  allowWrapping(part("explanation"));
}

/**
 * @param {Explanation} e
 * @returns {string}
 */
function headline(e) {
  const who = isolate(e.subject);
  const service = e.service + (e.source ? ` from ${e.source}` : "") + (e.at ? ` at ${moment(e.at)}` : "");
  if (!e.subject) return `Who can connect to ${service}. Users without a live session aren't listed.`;

  switch (e.answer) {
    case "allowed": return `${who} can connect to ${service}.`;
    case "refused": return `${who} can't connect to ${service}.`;
    case "mixed": return `Whether ${who} can connect to ${service} differs between nodes or between users with that name.`;
    default: return `It's unknown whether ${who} can connect to ${service}.`;
  }
}

/**
 * noticesOf says what an explanation leaves out.
 * @param {Explanation} e
 * @returns {string[]}
 */
function noticesOf(e) {
  const notices = missingNodes(e) ? [`${missingNodes(e)} They may decide differently.`] : [];
  if (e.stopped_nodes?.length) notices.push(`Stopped and not serving anyone: ${e.stopped_nodes.join(", ")}.`);
  for (const n of e.nodes ?? []) {
    if (n.omitted_sessions) {
      notices.push(`${n.node} left out ${plural(n.omitted_sessions, "session")}, ` +
        "because there are too many or the policy engine is too slow.");
    } else if (e.subject && !n.access?.length) {
      notices.push(`${n.node} has no record of a user with that name.`);
    }
  }
  return notices;
}

part("explain-form").addEventListener("submit", (event) => {
  event.preventDefault();
  explain();
});
