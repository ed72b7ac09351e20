// The services of all nodes.
import { get } from "./api.js";
import { count, element, fill } from "./dom.js";

/**
 * @typedef {object} Service
 * @property {string} name
 * @property {string} protocol
 * @property {string} upstream
 * @property {string} allow
 * @property {number} connections at this node
 * @property {string[]} [nodes]
 * @property {boolean} [remote] this node does not serve it
 */

const filter = /** @type {HTMLInputElement} */ (document.getElementById("services-filter"));
const shown = /** @type {HTMLElement} */ (document.getElementById("services-shown"));

/** @type {Service[]} */
let services = [];

/** loadServices fetches and shows the services. */
export async function loadServices() {
  services = await get("services");
  show();
}

function show() {
  const words = filter.value.toLowerCase().split(/\s+/);
  const rows = services.filter((s) => {
    const text = [s.name, s.protocol, s.upstream, ...(s.nodes ?? [])].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  }).map(row);
  const none = element("tr", {}, element("td", { className: "empty", colSpan: 5 }, "No service matches."));
  fill("services", rows.length ? rows : [none]);
  shown.textContent = `${count(rows.length)} of ${count(services.length)}`;
}

/**
 * @param {Service} s
 * @returns {HTMLTableRowElement}
 */
function row(s) {
  return element("tr", {},
    element("td", {}, s.name, element("small", {}, s.protocol)),
    element("td", {}, s.nodes?.join(", ")),
    element("td", {}, s.upstream),
    element("td", {}, element("code", {}, s.allow)),
    element("td", { className: "number" }, s.remote ? "–" : count(s.connections)));
}

filter.addEventListener("input", show);
