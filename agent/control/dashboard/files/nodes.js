// The nodes of the cluster and their health.

import { get } from "./api.js";
import { byID, count, element, fill, plural } from "./dom.js";
import { enforces, problemItem, stateOf } from "./health.js";
import { moment } from "./parts.js";

// loadNodes shows the nodes, and returns the members, also stopped ones. It returns none if this node is in no cluster.
export async function loadNodes() {
  const cluster = await get("cluster").catch((error) => {
    if (error.status !== 503) throw error;
    return { nodes: [] };
  });
  const members = cluster.nodes.filter((n) => n.state !== "removed");
  const alone = element("tr", {}, element("td", { className: "empty", colSpan: 7 }, "This node isn't in a cluster."));
  fill("nodes", cluster.nodes.length ? cluster.nodes.map(row) : [alone]);
  byID("cluster").hidden = members.length < 2;
  byID("cluster-nodes").replaceChildren(...members.map(item));
  const warnings = cluster.warnings || [];
  byID("warnings").hidden = warnings.length === 0;
  byID("warnings").replaceChildren(...warnings.map((text) => element("li", {}, text)));
  return members;
}

function row(n) {
  const gone = n.state === "left" || n.state === "removed";
  const clock = n.self ? "this node" : n.clock_error_seconds ? `within ${(n.clock_error_seconds * 1000).toFixed(1)} ms` : "–";
  const expires = n.certificate_expires ? moment(n.certificate_expires) : "–";
  const layers = n.layers?.join(", ");
  const problems = (n.problems ?? []).map((p) => problemItem({ ...p, hint: p.hint && `On that host: ${p.hint}` }));
  return element("tr", {},
    element("td", {}, n.name, element("small", {}, [n.address, n.role, n.version].filter(Boolean).join(" · "))),
    element("td", { className: enforces(n) ? "good" : gone ? "" : "warn" }, stateOf(n), element("small", {}, layers)),
    element("td", {}, problems.length ? element("ul", { className: "problems" }, ...problems) : "–"),
    element("td", {}, clock), element("td", { className: "number" }, count(n.sessions)), element("td", { className: "number" }, count(n.connections)),
    element("td", { className: n.certificate_overdue ? "warn" : "" }, expires));
}

function item(n) {
  const detail = enforces(n) ? plural(n.connections, "connection") : stateOf(n);
  return element("li", { className: enforces(n) ? "" : n.state === "dead" ? "bad" : "warn" }, element("div", {}, n.name, element("small", {}, detail)));
}
