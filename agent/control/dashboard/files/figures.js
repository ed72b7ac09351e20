// The figures at the top of the page, and what needs attention.

import { get } from "./api.js";
import { byID, clock, count, took } from "./dom.js";
import { drillProblems, showLastDrill } from "./drill.js";
import { problemItem } from "./health.js";
import { missingNodes, say } from "./parts.js";

const samples = 60; // in the small charts

const history = { sessions: [], connections: [] };

// loadFigures shows the figures that come from the status, and returns the status.
export async function loadFigures() {
  const status = await get("status");
  byID("node").textContent = status.node;
  document.title = `${status.node} · Curfew`;
  showLine("sessions", status.sessions);
  showKills(status.kills || []);
  showLastDrill(status.drill);
  showProblems([...drillProblems(status.drill), ...(status.problems || []), ...(status.member_problems || []),
    ...(status.limitations || [])]);
  return status;
}

// countConnections shows the number of connections on all nodes. A silent node delays it.
export async function countConnections() {
  const found = await get("cluster/connections?limit=1");
  showLine("connections", found.total);
  say("detail-connections", missingNodes(found));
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
  const proof = failed ? `${failed} not verified` : "none left";
  byID("detail-kill").textContent = kills.length === 1 ? `${clock(last.time)}, ${failed ? "not verified" : "none left"}` : `slowest of ${kills.length}: ${took(slowest)}, ${proof}`;
  byID("detail-kill").className = failed ? "warn" : "";
}

function showProblems(problems) {
  const section = byID("problems");
  section.hidden = problems.length === 0;
  section.lastElementChild.replaceChildren(...problems.map(problemItem));
}
