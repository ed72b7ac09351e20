// The audit trail of all nodes: who did what, to whom and why.

import { get } from "./api.js";
import { isolate } from "./bidi.js";
import { byID, element, fill, notify, plural, words } from "./dom.js";
import { label } from "./label.js";
import { target } from "./locks.js";
import { summary } from "./processes.js";
import { statements } from "./statements.js";
import { problems } from "./verdict.js";

const limit = 200;
const day = 24 * 3600 * 1000; // ms
const pause = 300; // ms without typing, before the search

let latest = 0; // the number of the last search, because answers can overtake each other
let timer;

export async function loadAudit() {
  const search = ++latest;
  const since = new Date(Date.now() - byID("audit-days").value * day).toISOString();
  const query = new URLSearchParams({ person: byID("audit-person").value, action: byID("audit-action").value, since, limit });
  try {
    const found = await get(`audit?${query}`);
    if (search === latest) show(found);
  } catch (error) {
    notify(`The audit trail cannot be read: ${error.message}`, true);
  }
}

function show(found) {
  const records = found.records || [];
  const none = element("tr", {}, element("td", { className: "empty", colSpan: 4 }, "No record matches."));
  fill("audit", records.length ? records.toReversed().map(row) : [none]);
  const silent = found.silent_nodes ? `, without ${found.silent_nodes.join(", ")}` : "";
  byID("audit-shown").textContent = (found.more ? `the newest ${records.length} records` : plural(records.length, "record")) + silent;
}

function row(r) {
  const at = new Date(r.time);
  const place = [r.service, r.source?.replace(/:\d+$/, ""), r.node].filter(Boolean).join(" · ");
  return element("tr", {},
    element("td", {}, element("time", { dateTime: r.time }, at.toLocaleTimeString("en-GB"), element("small", {}, at.toLocaleDateString("en-GB")))),
    element("td", {}, isolate(r.by) || "–"), element("td", {}, subjects(r) || "–"),
    element("td", {}, what(r), element("small", {}, place)));
}

// subjects names the users whom a record is about.
function subjects(r) {
  if (r.lock) return target(r.lock);
  const names = [...new Set((r.kill?.sessions || r.sessions || []).map(label))];
  if (!names.length && !r.subject) names.push(...new Set(r.processes?.list?.map((p) => isolate(p.user))));
  if (!names.length) return label(r) || isolate(r.kill?.selected?.subject);
  return names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${names.length - 3} more` : "");
}

function what(r) {
  const processes = summary(r.processes);
  if (!r.kill) {
    const unchecked = r.processes?.error && `not checked: ${isolate(r.processes.error)}`;
    const parts = [words(r.action), isolate(words(r.reason)), isolate(r.message), r.verdict && problems(r.verdict),
      processes, unchecked];
    return parts.filter(Boolean).join(": ");
  }
  const { destroyed, proof } = totals(r);
  const ended = r.kill.ended ?? r.kill.sessions?.length ?? 0;
  const part = r.kill.part > 1 ? ` (part ${r.kill.part} of the same kill)` : "";
  const reason = r.reason ? `“${isolate(r.reason)}”: ` : "";
  return `${reason}${plural(ended, "session")} ended, ` +
    `${plural(destroyed, "connection")} destroyed, ${proof}${statements(r.kill).suffix}` +
    `${processes && `; processes: ${processes}`}${part}`;
}

/**
 * totals adds up a kill over all nodes. The numbers of older agents are about one node.
 * @param {{kill: {destroyed: number, left: number, nodes?: object[]}, verdict: import("./verdict.js").Verdict}} record
 * @returns {{destroyed: number, proof: string}}
 */
function totals({ kill, verdict }) {
  const nodes = kill.nodes ?? [];
  const sum = (field) => Math.max(kill[field], nodes.reduce((total, n) => total + n[field], 0));
  const passed = nodes.filter((n) => n.state === "passed").map((n) => n.name);

  const proof = [verdict.over ? "verified" : `NOT VERIFIED, ${sum("left")} left`, problems(verdict)];
  if (verdict.over && passed.length) proof.push(`passed over: ${passed.join(", ")}`);
  return { destroyed: sum("destroyed"), proof: proof.filter(Boolean).join("; ") };
}

byID("audit-person").addEventListener("input", () => {
  clearTimeout(timer);
  timer = setTimeout(loadAudit, pause);
});
byID("audit-action").addEventListener("change", loadAudit);
byID("audit-days").addEventListener("change", loadAudit);
