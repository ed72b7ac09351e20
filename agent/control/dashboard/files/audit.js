// The audit trail of all nodes: who did what, to whom and why.

import { isolate, isolateNames } from "./bidi.js";
import { byID, element, plural, words } from "./dom.js";
import { label, namesakes } from "./label.js";
import { target } from "./locks.js";
import { localTimes, timeOf } from "./parts.js";
import { Search } from "./search.js";
import { statements } from "./statements.js";
import { matchedNobody, problems } from "./verdict.js";

const pause = 300; // ms without typing, before the search

let timer;

export const auditSearch = new Search({
  view: "audit", list: "records", noun: "record", days: 7, columns: 4, rows,
});

const listed = (r) => r.kill?.sessions || r.sessions || [];

function rows(records) {
  const suffix = namesakes(records.flatMap((r) => [r, ...listed(r), ...(r.lock?.users ?? [])]));
  return records.map((r) => row(r, suffix));
}

function row(r, suffix) {
  const place = [r.services ? firstFew(r.services) : r.service, r.source?.replace(/:\d+$/, ""), r.node].filter(Boolean).join(" · ");
  return element("tr", {},
    element("td", {}, timeOf(r.time)),
    element("td", {}, isolate(r.by) || "–"), element("td", {}, subjects(r, suffix) || "–"),
    element("td", {}, what(r), element("small", {}, place)));
}

// subjects names the users whom a record is about.
function subjects(r, suffix) {
  if (r.lock) return target(r.lock, suffix);
  const names = [...new Set(listed(r).map((user) => label(user) + suffix(user)))];
  if (!names.length && !r.subject) names.push(...new Set(r.processes?.list?.map((p) => isolate(p.user))));
  if (!names.length) return label(r) + suffix(r) || isolate(r.kill?.selected?.subject);
  return firstFew(names);
}

/** @param {string[]} names */
function firstFew(names) {
  return names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${names.length - 3} more` : "");
}

function what(r) {
  const message = isolate(r.grant || r.lock ? localTimes(r.message) : r.message);
  if (r.grant) return [r.action, isolate(r.reason), message].filter(Boolean).join(": ");

  const processes = isolateNames(r.process_summary ?? "");
  if (!r.kill) {
    const unchecked = r.processes?.error && `not checked: ${isolate(r.processes.error)}`;
    const parts = [words(r.action), isolate(words(r.reason)), message, r.verdict && problems(r.verdict),
      processes, unchecked, r.grants && `via grant ${r.grants.join(", ")}`];
    return parts.filter(Boolean).join(": ");
  }
  const { destroyed, proof } = totals(r);
  const ended = r.kill.ended ?? r.kill.sessions?.length ?? 0;
  const part = r.kill.part > 1 ? ` (part ${r.kill.part} of the same kill)` : "";
  const unseen = r.kill.unseen ? `; ${r.kill.unseen.text}` : "";
  const reason = r.reason ? `“${isolate(r.reason)}”: ` : "";
  return `${reason}${plural(ended, "session")} ended, ` +
    `${plural(destroyed, "connection")} destroyed, ${proof}${statements(r.kill).suffix}` +
    `${processes && `; processes: ${processes}`}${unseen}${part}`;
}

/**
 * totals adds up a kill over all nodes. The numbers in old records are about one node.
 * @param {{kill: {destroyed: number, left: number, nodes?: object[]}, verdict: import("./verdict.js").Verdict}} record
 * @returns {{destroyed: number, proof: string}}
 */
function totals({ kill, verdict }) {
  if (matchedNobody(verdict)) return { destroyed: 0, proof: problems(verdict) };

  const nodes = kill.nodes ?? [];
  const sum = (field) => Math.max(kill[field], nodes.reduce((total, n) => total + n[field], 0));
  const passed = nodes.filter((n) => n.state === "passed").map((n) => n.name);

  const proof = [verdict.over ? "verified" : `NOT VERIFIED, ${sum("left")} left`, problems(verdict)];
  if (verdict.over && passed.length) proof.push(`skipped: ${passed.join(", ")}`);
  return { destroyed: sum("destroyed"), proof: proof.filter(Boolean).join("; ") };
}

byID("audit-person").addEventListener("input", () => {
  clearTimeout(timer);
  timer = setTimeout(() => auditSearch.start(), pause);
});
byID("audit-action").addEventListener("change", () => auditSearch.start());
