// The table of sessions: one row for each person, and the person's sessions below it.

import { get } from "./api.js";
import { byID, bytes, count, duration, element, fill, plural } from "./dom.js";
import { groupsOf } from "./groups.js";
import { openKill } from "./kill.js";
import { label, namesakes } from "./label.js";
import { missingNodes, refocus, say } from "./parts.js";

const pageSize = 100;
const soon = 600; // seconds, as session.WarnBefore
const shownSources = 3; // addresses in a row

let fetched = 0; // when the sessions in the table were fetched
let asked = 0; // the number of the last request, because a silent node delays answers
let answered = 0;

// loadSessions fetches the sessions that match the filter. mayKill adds the buttons that end them.
export async function loadSessions(mayKill) {
  const query = new URLSearchParams({ filter: byID("filter").value, limit: pageSize, sort: byID("ending-soon").checked ? "left" : "created" });
  const request = ++asked;
  const found = await get(`cluster/sessions?${query}`);
  if (request < answered) return;
  answered = request;

  const { sessions: items, total } = found;
  const missing = missingNodes(found);
  say("sessions-missing", missing && `${missing} Their connections and traffic may be missing from this list.`);
  if (document.querySelector("dialog[open]")) return; // opened meanwhile: the focus will return to its button
  if (byID("sessions").querySelector("button:active")) return; // a button that is replaced loses the click
  fetched = performance.now();
  const focused = document.activeElement?.dataset?.key;
  const whole = total === items.length && query.get("filter").trim() === "";
  const suffix = namesakes(items.map((s) => s.identity));
  const people = byPerson(items).flatMap((sessions) => rows(sessions, suffix(sessions[0].identity), whole, mayKill));
  fill("sessions", items.length ? people : [empty()]);
  byID("shown").textContent = total > items.length ? `${count(items.length)} of ${count(total)} sessions` : "";
  if (focused) refocus(byID("sessions").querySelector(`[data-key="${focused}"]`) || byID("filter")); // it can be over
}

/**
 * @typedef {object} Session
 * @property {string} id
 * @property {{issuer: string, subject: string, groups?: string[]}} identity
 */

/**
 * byPerson returns the sessions of each person, in the order of their first ones.
 * @param {Session[]} sessions
 * @returns {Session[][]}
 */
function byPerson(sessions) {
  const people = new Map();
  for (const s of sessions) {
    const key = JSON.stringify([s.identity.issuer, s.identity.subject]);
    people.set(key, [...(people.get(key) ?? []), s]);
  }
  return [...people.values()];
}

function empty() {
  const text = byID("filter").value ? "No session matches the filter." : "No one is signed in.";
  return element("tr", {}, element("td", { className: "empty", colSpan: 5 }, text));
}

/**
 * rows returns the row of a person, and one for each session.
 * @param {Session[]} sessions of one person
 * @param {string} suffix follows the name
 * @param {boolean} whole the person has no others
 * @param {boolean} mayKill adds the buttons
 * @returns {HTMLTableRowElement[]}
 */
function rows(sessions, suffix, whole, mayKill) {
  const [first] = sessions;
  const name = label(first.identity) + suffix;
  const several = sessions.length > 1;
  const button = (s, all, ariaLabel) => {
    const onclick = () => openKill(s, name, all);
    const end = element("button", { type: "button", className: "end", ariaLabel, onclick }, all ? "Kill all" : "Kill");
    end.dataset.key = all ? `all-${s.id}` : s.id;
    return mayKill ? end : "";
  };
  const groups = groupsOf(name, [...new Set(sessions.flatMap((s) => s.identity.groups ?? []))]);
  groups.querySelector("button")?.setAttribute("data-key", `groups-${first.id}`);
  const number = several ? element("small", {}, plural(sessions.length, "session") + (whole ? "" : " shown")) : "";
  const person = element("tr", { className: "person" },
    element("th", { scope: "row", colSpan: 4 }, element("b", {}, name), " ", number, " ", groups),
    element("td", { className: "number action" }, several ? button(first, true, `Kill all sessions for ${name}`) : ""));
  const title = (s) => `Kill the session ${several ? `${s.id.slice(0, 8)} ` : ""}for ${name}`;
  return [person, ...sessions.map((s) => row(s, button(s, false, title(s))))];
}

function row(s, end) {
  const sources = s.sources ?? [];
  const from = sources.slice(0, shownSources).join(", ") + (sources.length > shownSources ? ", …" : "");
  const services = Object.entries(s.services || {}).map(([service, n]) => element("span", { className: "chip" }, `${service} ${n}`));
  const none = byID("sessions-missing").hidden ? "no connections" : "no known connections";
  const nodes = s.nodes ? element("small", {}, `on ${s.nodes.join(", ")}`) : "";
  return element("tr", { className: "session" },
    element("td", {}, element("small", {}, [s.id.slice(0, 8), s.method, from].filter(Boolean).join(" · "))),
    element("td", {}, ...(services.length ? services : [element("small", {}, none)]), nodes),
    element("td", {}, timeLeft(s)),
    element("td", { className: "number" }, bytes(s.bytes_from_client + s.bytes_from_upstream)),
    element("td", { className: "number action" }, end));
}

// timeLeft returns the time until the session ends if nothing happens, and a bar.
function timeLeft(s) {
  const idle = s.idle_left_seconds > 0 && s.idle_left_seconds < s.left_seconds;
  const left = idle ? s.idle_left_seconds : s.left_seconds;
  const whole = idle ? s.idle_timeout_seconds : (new Date(s.deadline) - new Date(s.created)) / 1000;
  const text = element("span", {}, duration(left) + (idle ? " if idle" : ""));
  const box = element("div", { className: left < soon ? "left soon" : "left" }, text, element("progress", { max: whole, value: left, ariaHidden: "true" }));
  box.dataset.left = left;
  box.toggleAttribute("data-idle", idle);
  return box;
}

// countDown updates the times in the table.
export function countDown() {
  const passed = (performance.now() - fetched) / 1000;
  for (const box of document.querySelectorAll(".left")) {
    const left = box.dataset.left - passed;
    const [text, bar] = box.children;
    text.textContent = duration(left) + (box.hasAttribute("data-idle") ? " if idle" : "");
    bar.value = Math.max(0, left);
    box.classList.toggle("soon", left < soon);
  }
}

