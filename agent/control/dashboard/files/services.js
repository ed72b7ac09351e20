// The services of all nodes.
import { get } from "./api.js";
import { count, element, fill } from "./dom.js";
import { matches, part, refocus } from "./parts.js";

/**
 * @typedef {object} Service
 * @property {string} name
 * @property {string} protocol
 * @property {string} upstream
 * @property {string} allow
 * @property {number} connections at this node
 * @property {{name: string, allow: string}[]} [accounts]
 * @property {string} [connector]
 * @property {boolean} [rules_differ] allow and accounts are those of one node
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

/** suggestServices offers the names of the services in the forms. The forms also work without them. */
export async function suggestServices() {
  /** @type {Service[]} */
  const all = await get("services").catch(() => []);
  part("service-names").replaceChildren(...all.map((s) => element("option", { value: s.name })));
}

function show() {
  const body = part("services");
  if (body.querySelector("a:active")) return; // a link that is replaced loses its click

  const rows = services.filter((s) => {
    const accounts = (s.accounts ?? []).map((account) => account.name);
    return matches(filter.value, [s.name, s.protocol, s.upstream, ...(s.nodes ?? []), ...accounts]);
  }).map(row);
  const none = element("tr", {}, element("td", { className: "empty", colSpan: 4 }, "No service matches."));

  const focused = body.querySelector("a:focus")?.getAttribute("href");
  fill("services", rows.length ? rows : [none]);
  refocus([...body.querySelectorAll("a")].find((a) => a.getAttribute("href") === focused));
  shown.textContent = `${count(rows.length)} of ${count(services.length)}`;
}

/**
 * @param {Service} s
 * @returns {HTMLTableRowElement}
 */
function row(s) {
  /** @type {(view: string, text: string) => HTMLElement} */
  const link = (view, text) => element("a",
    { href: `#${view}?${new URLSearchParams({ service: s.name })}`, ariaLabel: `${text}: ${s.name}` }, text);
  const links = [link("explain", "Who can connect"), link("accesses", "Accesses")];
  const accounts = (s.accounts ?? []).map((account) =>
    element("div", { className: "account" }, element("small", {}, "Account ", element("b", {}, account.name)),
      element("code", {}, account.allow)));

  return element("tr", {},
    element("td", {}, s.name, element("small", {}, s.protocol), element("small", { className: "links" }, ...links)),
    element("td", {}, s.upstream, element("small", {}, s.connector && `via connector ${s.connector}`),
      element("small", {}, s.nodes && `on ${s.nodes.join(", ")}`)),
    element("td", {}, element("code", {}, s.allow), ...accounts,
      element("small", {}, s.rules_differ && "This is one node's rule. Other nodes have a different one.")),
    element("td", { className: "number" }, s.remote ? "–" : count(s.connections)));
}

filter.addEventListener("input", show);
