// The live connections of all nodes, those with the most traffic first.

import { get } from "./api.js";
import { cutButton } from "./cut.js";
import { byID, bytes, count, duration, element, fill } from "./dom.js";
import { label, namesakes } from "./label.js";
import { missingNodes, refocus, say } from "./parts.js";

const limit = 100;

let asked = 0; // the number of the last request, because a silent node delays answers
let answered = 0;

/** @param {boolean} mayKill adds the buttons that end connections */
export async function loadConnections(mayKill) {
  const filter = byID("connections-filter").value;
  const request = ++asked;
  const found = await get(`cluster/connections?${new URLSearchParams({ filter, limit, sort: "traffic" })}`);
  if (request < answered) return;
  answered = request;

  // A button that is replaced loses its click, or the focus that a dialog gives back.
  if (byID("cut").open || byID("connections").querySelector("button:active")) return;
  const focused = document.activeElement?.dataset?.connection;
  showConnections(found, filter, mayKill);
  refocus([...byID("connections").querySelectorAll("button")].find((b) => b.dataset.connection === focused));
}

/**
 * showConnections shows a list, and names the nodes that are missing from it.
 * @param {{connections: object[], total: number, silent_nodes?: string[], outdated_nodes?: string[]}} found
 * @param {string} filter
 * @param {boolean} [mayKill]
 */
export function showConnections(found, filter, mayKill) {
  const { connections, total } = found;
  const missing = missingNodes(found);
  say("connections-missing", missing && `${missing} Their connections are missing from this list.`);
  const nobody = missing ? "No one is connected to the other nodes." : "No one is connected.";
  const none = element("td", { className: "empty", colSpan: 7 }, filter ? "No connection matches the filter." : nobody);
  const users = connections.map((c) => ({ issuer: c.issuer, subject: c.subject, user_name: c.user }));
  const suffix = namesakes(users);
  const rows = connections.map((c, i) => row(c, label(users[i]) + suffix(users[i]), mayKill));
  fill("connections", rows.length ? rows : [element("tr", {}, none)]);
  const part = `the busiest ${count(connections.length)} of ${count(total)}`;
  byID("connections-shown").textContent = total > connections.length ? part : "";
}

const secondsSince = (time) => (Date.now() - new Date(time)) / 1000;

// lastActivity says when a connection has last put off the idle timeout.
function lastActivity(c) {
  const { last, ignored, watched } = c.activity ?? { last: c.last_active };
  if (ignored) return "ignored";
  if (!last) return "never";

  const quiet = secondsSince(last);
  const ago = quiet < 2 ? "now" : `${duration(quiet)} ago`;
  return watched ? `${ago} (input)` : ago;
}

function row(c, name, mayKill) {
  return element("tr", {},
    element("td", {}, name, element("small", {}, c.source)),
    element("td", {}, element("span", { className: "chip" }, c.service), element("small", {}, `on ${c.node}`)),
    element("td", {}, duration(secondsSince(c.opened))),
    element("td", {}, lastActivity(c)),
    element("td", { className: "number" }, bytes(c.bytes_from_client)),
    element("td", { className: "number" }, bytes(c.bytes_from_upstream)),
    element("td", { className: "number action" }, mayKill ? cutButton(c, name) : ""));
}
