// SPDX-License-Identifier: Apache-2.0

// The processes that people have started through SSH, in a kill. The Go package proclist does the same.

import { isolate } from "./bidi.js";
import { count } from "./dom.js";

/**
 * @typedef {object} Process
 * @property {string} [node]
 * @property {string} user
 * @property {number} pid
 * @property {string} program the process has chosen this name
 * @property {string} unix_user
 * @property {string} [outcome]
 */

/** @typedef {{ended: number, left: number, lost: number, error?: string, unseen?: boolean}} Counts */

/** @typedef {Counts & {list?: Process[]}} Report the list can be shorter than the counts say */

/**
 * @typedef {object} KillResult
 * @property {boolean} [dry_run]
 * @property {Counts} [processes]
 * @property {Process[]} [process_list]
 * @property {{state: string, processes?: Counts}[]} [nodes]
 * @property {string[]} [untracked_services]
 */

const maxNamed = 5; // PIDs, groups or services

/**
 * processesOf adds up the processes of all nodes, as api.KillResult.AllProcesses does.
 * @param {KillResult} result
 * @returns {Report}
 */
export function processesOf(result) {
  const list = result.process_list ?? [];
  if (result.dry_run) return { ended: 0, left: 0, lost: 0, ...result.processes, list };

  const answered = (result.nodes ?? []).filter((n) => !["silent", "passed", "sent"].includes(n.state));
  const nodes = answered.length ? answered : [result];
  /** @param {"ended" | "left" | "lost"} field */
  const sum = (field) => nodes.reduce((total, n) => total + (n.processes?.[field] ?? 0), 0);
  return { ended: sum("ended"), left: sum("left"), lost: sum("lost"), list };
}

/**
 * shorten lists the first names, and counts the others.
 * @param {(string | number)[]} names
 * @returns {string}
 */
function shorten(names) {
  const more = names.length > maxNamed ? ` and ${count(names.length - maxNamed)} more` : "";
  return names.slice(0, maxNamed).join(", ") + more;
}

/**
 * groupsOf groups processes by program, Unix user and node: those that are left first, and then the largest.
 * @param {Process[]} list
 * @returns {{name: string, left: boolean, pids: number[]}[]}
 */
function groupsOf(list) {
  const groups = new Map();
  for (const p of list) {
    const left = p.outcome === "left";
    const key = JSON.stringify([left, p.program, p.unix_user, p.node]);
    const on = p.node ? ` on ${p.node}` : "";
    const name = `${isolate(p.program).trim() || "(no name)"} as ${isolate(p.unix_user)}${on}`;

    if (!groups.has(key)) groups.set(key, { name, left, pids: [] });
    groups.get(key).pids.push(p.pid);
  }

  return [...groups.values()]
    .sort((a, b) => b.left - a.left || b.pids.length - a.pids.length || a.name.localeCompare(b.name, "en"));
}

/**
 * lines returns a line for each of the first groups, and a last one that counts all other processes.
 * @param {Report} report
 * @returns {string[]}
 */
export function lines(report) {
  const groups = groupsOf(report.list ?? []).slice(0, maxNamed);
  const texts = groups.map(({ name, left, pids }) => {
    if (left) return `${name}: ${pids.length} left, PID ${shorten(pids)}`;
    return `${name}: ${pids.length}`;
  });

  const others = report.ended + report.left - groups.reduce((sum, g) => sum + g.pids.length, 0);
  if (others > 0 && texts.length) texts.push(`and ${count(others)} more`);
  return texts;
}

/**
 * counts says how many processes an order has ended. It is empty if there were none.
 * @param {Report} report
 * @returns {string}
 */
export function counts(report) {
  if (report.ended + report.left + report.lost === 0) return "";

  const lost = report.lost ? `, ${count(report.lost)} lost track of` : "";
  return `${count(report.ended)} ended, ${count(report.left)} left${lost}`;
}

/**
 * summary puts the counts and the lines into one line.
 * @param {Report} [report]
 * @returns {string}
 */
export function summary(report) {
  if (!report) return "";

  const programs = lines(report).join("; ");
  return programs ? `${counts(report)} (${programs})` : counts(report);
}

/**
 * forecast returns the sentences about the processes of a dry run, which stand above their lines.
 * @param {Report} report
 * @returns {string}
 */
export function forecast(report) {
  const total = report.ended + report.left;
  const sentences = [];
  if (report.error) sentences.push(`Processes were not checked everywhere: ${isolate(report.error)}.`);
  if (report.unseen) sentences.push("Processes were not checked on stopped or silent nodes.");
  if (report.lost) sentences.push(`The kernel has lost track of ${countProcesses(report.lost)}.`);
  if (total) sentences.push(`It also ends ${countProcesses(total)} started through SSH:`);
  return sentences.join(" ");
}

/** @param {number} n */
const countProcesses = (n) => (n === 1 ? "1 process" : `${count(n)} processes`);

/**
 * untracked returns a sentence about the SSH services whose processes no kill ends. It is empty if there are none.
 * @param {KillResult} result
 * @returns {string}
 */
export function untracked(result) {
  const services = result.untracked_services ?? [];
  if (!services.length) return "";

  const lack = services.length === 1 ? "the service lacks" : "these services lack";
  return `Processes started through ${shorten(services)} may still run: ${lack} the setting “processes”.`;
}
