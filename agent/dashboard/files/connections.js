// The live connections of this node, those with the most traffic first.

import { list } from "./api.js";
import { byID, bytes, count, duration, element } from "./dom.js";

const limit = 100;

export async function loadConnections() {
  const filter = byID("connections-filter").value;
  const { items, total } = await list(`connections?${new URLSearchParams({ filter, limit, sort: "traffic" })}`);
  const none = element("tr", {}, element("td", { className: "empty", colSpan: 6 }, filter ? "No connection matches the filter." : "Nobody is connected."));
  byID("connections").replaceChildren(...(items.length ? items.map(row) : [none]));
  byID("connections-shown").textContent = total > items.length ? `the busiest ${count(items.length)} of ${count(total)}` : "";
}

const secondsSince = (time) => (Date.now() - new Date(time)) / 1000;

function row(c) {
  const quiet = secondsSince(c.last_active);
  return element("tr", {},
    element("td", {}, c.user || c.subject, element("small", {}, c.source)),
    element("td", {}, element("span", { className: "chip" }, c.service)),
    element("td", {}, duration(secondsSince(c.opened))),
    element("td", {}, quiet < 2 ? "now" : `${duration(quiet)} ago`),
    element("td", { className: "number" }, bytes(c.bytes_from_client)),
    element("td", { className: "number" }, bytes(c.bytes_from_upstream)));
}
