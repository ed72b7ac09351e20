// SPDX-License-Identifier: Apache-2.0

// Whether the nodes end connections in the kernel, and what needs attention.

import { count, element, plural } from "./dom.js";
import { part } from "./parts.js";

/** @typedef {{about: string, text: string, hint?: string, node?: string}} Problem */

/**
 * @typedef {object} Member
 * @property {string} state
 * @property {boolean} ready
 * @property {string} [enforcement] missing until a new member has published it
 * @property {boolean} [passed] kills need not wait for it
 * @property {number} [clock_error_seconds]
 */

/** @type {Record<string, string>} */
const states = { suspect: "no response", dead: "no response", left: "stopped" };

/** @type {Record<string, string>} */
const enforcements = { kernel: "enforcing", userspace: "in user space only", "gate-open": "gate open" };

/** enforces is api.NodeInfo.Enforces. */
export const enforces = (/** @type {Member} */ n) => n.state === "alive" && n.ready && n.enforcement === "kernel";

/**
 * stateOf says in a few words whether a node enforces, or why not.
 * @param {Member} n
 * @returns {string}
 */
export function stateOf(n) {
  if (n.state !== "alive") return states[n.state] ?? n.state;
  if (!n.ready) return "not ready";
  return n.enforcement ? enforcements[n.enforcement] ?? n.enforcement : "enforcement unknown";
}

/**
 * showEnforcing shows among the figures how many nodes enforce, and what the others do.
 * @param {{ready: boolean, enforcement: string}} status of this node
 * @param {Member[]} members empty if this node is in no cluster
 */
export function showEnforcing(status, members) {
  if (members.length < 2) {
    const self = { state: "alive", ready: status.ready, enforcement: members[0]?.enforcement ?? status.enforcement };
    const detail = enforces(self) ? "in this host's kernel" : stateOf({ ...self, ready: true });
    show(status.ready ? "Active" : "Not ready", detail, enforces(self));
    return;
  }

  const others = members.filter((n) => !enforces(n));
  const reasons = others.map(stateOf);
  const counted = [...new Set(reasons)].map((why) => `${why}: ${count(reasons.filter((r) => r === why).length)}`);
  const clocks = Math.max(...members.map((n) => n.clock_error_seconds ?? 0));
  const agreement = clocks ? `clocks agree within ${(clocks * 1000).toFixed(1)} ms` : "enforcing";

  const figure = `${members.length - others.length} of ${plural(members.length, "node")}`;
  show(figure, counted.join(", ") || agreement, others.every((n) => n.state === "left" && n.passed));
}

/**
 * @param {string} figure
 * @param {string} detail
 * @param {boolean} good
 */
function show(figure, detail, good) {
  part("figure-health").textContent = figure;
  part("figure-health").className = good ? "good" : "warn";
  part("detail-health").textContent = detail;
}

/**
 * problemItem returns a problem for a list. The hint of another node's problem is for that host.
 * @param {Problem} p
 * @returns {HTMLElement}
 */
export function problemItem(p) {
  const about = p.node ? `${p.node}, ${p.about}` : p.about;
  const hint = p.node && p.hint ? `On ${p.node}: ${p.hint}` : p.hint;
  return element("li", {}, element("b", {}, about), `: ${p.text}`, element("small", {}, hint));
}
