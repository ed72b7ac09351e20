// SPDX-License-Identifier: Apache-2.0

// The connectors of the cluster: hosts that dial out to it.

import { get } from "./api.js";
import { count, duration, element, fill } from "./dom.js";
import { emptyRow, field, matches, moment, say, secondsSince } from "./parts.js";

/**
 * @typedef {object} Connector
 * @property {string} name
 * @property {Record<string, string>} [labels]
 * @property {string[]} [services]
 * @property {string[]} [nodes] to which it is connected
 * @property {string} [away_since]
 * @property {string} [version]
 * @property {string} [address]
 */

const limit = 200; // rows

/** @type {Connector[]} */
let connectors = [];

const isAway = (/** @type {Connector} */ c) => !c.nodes?.length;
const stateOf = (/** @type {Connector} */ c) => (isAway(c) ? "away" : "connected");
const labelsOf = (/** @type {Connector} */ c) => Object.entries(c.labels ?? {}).map((pair) => pair.join("="));

/** loadConnectors fetches and shows the connectors. A node that is in no cluster has none. */
export async function loadConnectors() {
  connectors = await get("connectors").catch((error) => {
    if (error.status !== 503) throw error;
    return [];
  });
  connectors.sort((a, b) => Number(isAway(b)) - Number(isAway(a)));
  show();
}

function show() {
  const found = connectors.filter((c) => matches(field("connectors-filter").value,
    [c.name, stateOf(c), c.version, c.address, ...labelsOf(c), ...(c.services ?? []), ...(c.nodes ?? [])]));
  const rows = found.slice(0, limit).map(row);
  const none = connectors.length ? "No connector matches the filter." : "No connectors have joined.";

  fill("connectors", rows.length ? rows : [emptyRow(6, none)]);
  say("connectors-shown",
    `${count(rows.length)} of ${count(connectors.length)}; away: ${count(connectors.filter(isAway).length)}`);
}

/**
 * @param {Connector} c
 * @returns {HTMLTableRowElement}
 */
function row(c) {
  const since = c.away_since && `since ${moment(c.away_since)} (${duration(secondsSince(c.away_since))})`;
  return element("tr", {},
    element("td", {}, c.name, element("small", {}, labelsOf(c).join(", "))),
    element("td", { className: isAway(c) ? "warn" : "good" }, stateOf(c), element("small", {}, since)),
    element("td", {}, c.version ?? "unknown"),
    element("td", {}, c.address ?? "unknown"),
    element("td", {}, c.services?.join(", ") ?? "–"),
    element("td", {}, c.nodes?.join(", ") ?? "–"));
}

field("connectors-filter").addEventListener("input", show);
