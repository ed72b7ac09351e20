// The list of what happens, as it happens.

import { follow, reading } from "./api.js";
import { isolate } from "./bidi.js";
import { byID, clock, count, element, words } from "./dom.js";
import { label, namesakes } from "./label.js";
import { localTimes } from "./parts.js";

const keptRecent = 8;
const keptAll = 500;
const keptNamesakes = 10; // of one name
const retryDelay = 3000; // ms

// quiet events are too frequent for the short list.
const quiet = new Set(["connection-opened", "connection-closed", "kill"]); // each session of a kill has an event of its own

/** @type {Map<string, Map<string, import("./label.js").User>>} */
const seen = new Map(); // the users of the last events, by name, and by issuer and subject

/**
 * who names the user of an event, with a suffix if an earlier event was about a namesake.
 * @param {import("./label.js").User & {session?: string}} event
 * @returns {string}
 */
function who(event) {
  const name = label(event);
  if (!name) return event.session ? `session ${event.session.slice(0, 8)}` : "";
  const users = (seen.get(name) ?? new Map()).set(JSON.stringify([event.issuer, event.subject]), event);
  if (users.size > keptNamesakes) users.delete(users.keys().next().value);
  seen.set(name, users);
  if (seen.size > keptAll) seen.delete(seen.keys().next().value);
  return name + namesakes([...users.values()])(event);
}

const describe = {
  "session-created": (e) => ["", `${who(e)} signed in`],
  "session-ended": (e) => (["killed", "locked", "maintenance"].includes(e.reason) && e.by
    ? ["bad", `${isolate(e.by)} terminated the session for ${who(e)}`, e.detail]
    : ["", `The session for ${who(e)} ended: ${words(e.reason)}`]),
  "connection-opened": (e) => ["", `${who(e)} connected to ${e.service}`],
  "connection-closed": (e) => ["", `A connection to ${e.service} closed: ${words(e.reason)}`],
  "connection-refused": (e) => ["warn", `Refused: ${words(e.reason)}${who(e) ? `, ${who(e)}` : ""}${e.service ? ` to ${e.service}` : ""}`],
  "kill": (e) => ["bad", `Kill by ${isolate(e.by)}. ${e.detail[0].toUpperCase()}${e.detail.slice(1)}`],
  "not-over": (e) => ["bad", `Access may not be fully terminated for ${label(e) ? who(e) : "a user"}: ${isolate(e.detail)}`],
  "lock": (e) => ["bad", `${isolate(e.by)} created ${e.detail}`],
  "unlock": (e) => ["warn", `${isolate(e.by)} lifted ${e.detail}`],
  "grant": (e) => ["warn", `${isolate(e.by)} gave ${who(e)} a grant`, e.detail],
  "revoke": (e) => ["warn", `${isolate(e.by)} revoked a grant from ${who(e)}`, e.detail],
  "lost": (e) => ["warn", `This page fell behind and missed ${count(e.lost)} events`],
};

// show adds an event to both lists.
function show(event) {
  if (event.type !== "session-ended") event = { ...event, detail: localTimes(event.detail) }; // that one has a person's words
  const [level, text, detail] = (describe[event.type] || ((e) => ["warn", `${words(e.type)}: ${e.detail}`]))(event);
  const about = [clock(event.time), event.source, isolate(detail)].filter(Boolean).join(" · ");
  const item = () => element("li", { className: level }, element("div", {}, text, element("small", {}, about)));
  add(byID("events"), item(), keptAll);
  if (!quiet.has(event.type)) add(byID("recent"), item(), keptRecent);
}

// add puts an item at the beginning of a list. Equal items one after the other become one with a number.
function add(list, item, kept) {
  const [text, detail] = item.firstChild.childNodes;
  const last = list.firstElementChild;
  if (last?.dataset.text === text.data) {
    last.dataset.count = Number(last.dataset.count) + 1;
    last.firstChild.firstChild.data = `${text.data}, ${count(Number(last.dataset.count))} times`;
    last.firstChild.lastChild.replaceWith(detail);
    return;
  }
  Object.assign(item.dataset, { text: text.data, count: 1 });
  list.prepend(item);
  if (list.childElementCount > kept) list.lastElementChild.remove();
}

// followEvents shows events until the page is closed. It calls changed after each one that changes the list of sessions.
export async function followEvents(changed) {
  for (let since = 0; !reading.signal.aborted;) {
    try {
      await follow(since, (event) => {
        since = event.seq || since;
        show(event);
        changed(event);
      });
    } catch {
      // The next update says why. A new sign-in can come before it, so even a refusal is no reason to stop.
    }
    await new Promise((done) => setTimeout(done, retryDelay));
  }
}
