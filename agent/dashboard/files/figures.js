// The figures at the top of the page, and what needs attention.

import { get } from "./api.js";
import { byID, clock, count, element, plural, took } from "./dom.js";

const samples = 60; // in the small charts

const history = { sessions: [], connections: [] };

export async function loadFigures() {
  const status = await get("status");
  byID("node").textContent = status.node;
  document.title = `${status.node} · Curfew`;
  showLine("sessions", status.sessions);
  showLine("connections", status.connections);
  showKills(status.kills || []);
  showProblems([...(status.problems || []), ...(status.limitations || [])]);
  byID("figure-health").textContent = status.ready ? "Active" : "Not ready";
  byID("figure-health").className = status.ready ? "good" : "warn";
  byID("detail-health").textContent = status.enforcement === "kernel" ? "by the kernel of this host" : "in user space only";
}

function showLine(name, value) {
  const values = history[name];
  values.push(value);
  if (values.length > samples) values.shift();
  byID(`figure-${name}`).textContent = count(value);
  const top = Math.max(1, ...values);
  const points = values.map((v, i) => `${(100 * i) / Math.max(1, values.length - 1)} ${22 - (20 * v) / top}`);
  byID(`chart-${name}`).setAttribute("d", `M${points.join(" L")}`);
}

// showKills shows how long the last ends of sessions took, the newest at the right.
function showKills(kills) {
  if (!kills.length) return;
  const last = kills.at(-1);
  const slowest = Math.max(...kills.map((k) => k.took_seconds));
  const failed = kills.filter((k) => !k.verified).length;
  byID("figure-kill").textContent = took(last.took_seconds);
  byID("chart-kills").setAttribute("d", kills.map((k, i) => `M${118 - 4 * (kills.length - 1 - i)} 24 V${22 - (20 * k.took_seconds) / slowest}`).join(" "));
  const proof = failed ? `${failed} not verified` : "all verified";
  byID("detail-kill").textContent = kills.length === 1 ? `${clock(last.time)}, ${failed ? "not verified" : "verified"}` : `slowest of ${kills.length}: ${took(slowest)}, ${proof}`;
  byID("detail-kill").className = failed ? "warn" : "";
}

function showProblems(problems) {
  const section = byID("problems");
  section.hidden = problems.length === 0;
  section.lastElementChild.replaceChildren(...problems.map((p) => element("li", {}, element("b", {}, p.about), `: ${p.text}`, element("small", {}, p.hint))));
}

// showEnforcing adds to the figures how many nodes of the cluster enforce.
export function showEnforcing(nodes) {
  const enforcing = nodes.filter((n) => n.state === "alive" && n.ready).length;
  const passed = nodes.filter((n) => n.state === "left" && n.passed).length; // stopped, and kills need not wait for them
  const clocks = Math.max(...nodes.map((n) => n.clock_error_seconds || 0));
  byID("figure-health").textContent = `${enforcing} of ${plural(nodes.length, "node")}`;
  byID("figure-health").className = enforcing + passed === nodes.length ? "good" : "warn";
  byID("detail-health").textContent = clocks ? `clocks agree within ${(clocks * 1000).toFixed(1)} ms` : "enforcing";
}
