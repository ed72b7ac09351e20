// The table of sessions.

import { list } from "./api.js";
import { byID, bytes, count, duration, element } from "./dom.js";
import { openKill } from "./kill.js";
import { label } from "./label.js";

const pageSize = 100;
const soon = 600; // seconds, as session.WarnBefore

let shown = []; // the sessions in the table, and when they were fetched
let fetched = 0;

// loadSessions fetches the sessions that match the filter. mayKill adds the buttons that end them.
export async function loadSessions(mayKill) {
  const query = new URLSearchParams({ filter: byID("filter").value, limit: pageSize, sort: byID("ending-soon").checked ? "left" : "created" });
  const page = await list(`sessions?${query}`);
  if (byID("kill").open) return; // opened meanwhile: the focus will return to its button
  shown = page.items;
  fetched = performance.now();
  const focused = document.activeElement?.dataset?.session;
  byID("sessions").replaceChildren(...(shown.length ? shown.map((s) => row(s, mayKill)) : [empty()]));
  byID("shown").textContent = page.total > shown.length ? `${count(shown.length)} of ${count(page.total)}` : "";
  if (focused) (byID("sessions").querySelector(`[data-session="${focused}"]`) || byID("filter")).focus(); // the session can be over
}

function empty() {
  const text = byID("filter").value ? "No session matches the filter." : "Nobody is signed in.";
  return element("tr", {}, element("td", { className: "empty", colSpan: 5 }, text));
}

function row(s, mayKill) {
  const name = label(s.identity);
  const about = [(s.identity.groups || []).join(", "), s.method, (s.sources || []).join(", ")].filter(Boolean).join(" · ");
  const services = Object.entries(s.services || {}).map(([service, n]) => element("span", { className: "chip" }, `${service} ${n}`));
  const end = element("button", { type: "button", className: "end", ariaLabel: `End the session of ${name}`, onclick: () => openKill(s, () => loadSessions(mayKill)) }, "End");
  end.dataset.session = s.id;
  return element("tr", {},
    element("td", {}, name, element("small", {}, about)),
    element("td", {}, ...(services.length ? services : [element("small", {}, "no connection")])),
    element("td", {}, timeLeft(s)),
    element("td", { className: "number" }, bytes(s.bytes_from_client + s.bytes_from_upstream)),
    element("td", { className: "number" }, mayKill ? end : ""));
}

// timeLeft returns the time until the session ends if nothing happens, and a bar.
function timeLeft(s) {
  const idle = s.idle_left_seconds > 0 && s.idle_left_seconds < s.left_seconds;
  const left = idle ? s.idle_left_seconds : s.left_seconds;
  const whole = idle ? s.idle_timeout_seconds : (new Date(s.deadline) - new Date(s.created)) / 1000;
  const text = element("span", {}, duration(left) + (idle ? " if idle" : ""));
  const box = element("div", { className: left < soon ? "left soon" : "left" }, text, element("progress", { max: whole, value: left, ariaHidden: "true" }));
  box.dataset.left = left;
  return box;
}

// countDown updates the times in the table.
export function countDown() {
  const passed = (performance.now() - fetched) / 1000;
  for (const box of document.querySelectorAll(".left")) {
    const left = box.dataset.left - passed;
    const [text, bar] = box.children;
    text.textContent = duration(left) + (text.textContent.endsWith("idle") ? " if idle" : "");
    bar.value = Math.max(0, left);
    box.classList.toggle("soon", left < soon);
  }
}

