// SPDX-License-Identifier: Apache-2.0

// The processes that people have started through SSH, in a dry run or an audit record. The Go package proclist does the same.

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
 * @property {string} [shared]
 * @property {string} [scope]
 */

/**
 * @typedef {object} Counts
 * @property {number} ended
 * @property {number} left
 * @property {number} lost
 * @property {number} [shared]
 * @property {number} [spared]
 * @property {number} [go_on]
 * @property {string} [error]
 * @property {boolean} [unseen]
 */

/** @typedef {{node?: string, user: string, end: {message?: string}, processes: number, command: string}} Revoked */

/** @typedef {{node?: string, unix_user?: string, count: number, pids?: number[], service?: string}} Unmarked */

/** @typedef {{spared?: Process[], revoked?: Revoked[], unmarked?: Unmarked[]}} Survivors */

/** @typedef {Counts & {list?: Process[], survivors?: Survivors}} Report the lists can be shorter than the counts say */

/**
 * The answer to a dry run.
 * @typedef {object} KillResult
 * @property {Counts} [processes]
 * @property {Process[]} [process_list]
 * @property {Survivors} [survivors]
 * @property {string} [unseen] what Curfew cannot see
 */

const maxNamed = 5; // PIDs, groups or services

/**
 * processesOf returns the processes that a dry run has found on all nodes.
 * @param {KillResult} result
 * @returns {Report}
 */
export function processesOf({ processes, process_list: list = [], survivors }) {
  return { ended: 0, left: 0, lost: 0, ...processes, list, survivors };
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

/** @param {string} [node] */
const on = (node) => (node ? ` on ${node}` : "");

/**
 * @param {Process} p
 * @returns {number}
 */
function rankOf(p) {
  if (p.outcome === "left") return 0;
  return p.shared || p.outcome === "spared" ? 1 : 2;
}

/**
 * groupsOf groups processes by program, Unix user and node: those that are left, shared ones, and then the largest.
 * @param {Process[]} list
 * @returns {{name: string, stays?: string, shared?: string, pids: number[]}[]}
 */
function groupsOf(list) {
  const groups = new Map();
  for (const p of list) {
    const stays = ["left", "spared"].find((outcome) => outcome === p.outcome);
    const shared = p.scope?.replace(/([0-9a-f]{12})[0-9a-f]+\.scope$/, "$1") ?? p.shared;
    const key = JSON.stringify([stays, shared, p.program, p.unix_user, p.node]);
    const name = `${isolate(p.program).trim() || "(no name)"} as ${isolate(p.unix_user)}${on(p.node)}`;

    if (!groups.has(key)) groups.set(key, { name, stays, shared, rank: rankOf(p), pids: [] });
    groups.get(key).pids.push(p.pid);
  }

  return [...groups.values()]
    .sort((a, b) => a.rank - b.rank || b.pids.length - a.pids.length || a.name.localeCompare(b.name, "en"));
}

/**
 * lines returns a line for each of the first groups, and a last one that counts all other processes.
 * @param {Report} report
 * @returns {string[]}
 */
export function lines(report) {
  const groups = groupsOf([...report.list ?? [], ...report.survivors?.spared ?? []]).slice(0, maxNamed);
  const texts = groups.map(({ name, stays, shared, pids }) => {
    const state = stays ? ` ${stays}, PID ${shorten(pids)}` : "";
    const why = shared ? ` [shared: ${shared}]` : "";
    return `${name}: ${pids.length}${state}${why}`;
  });

  const others = report.ended + report.left + (report.spared ?? 0) - groups.reduce((sum, g) => sum + g.pids.length, 0);
  if (others > 0 && texts.length) texts.push(`and ${count(others)} more`);
  return texts;
}

/**
 * counts says how many processes an order has ended or spared. It is empty if there were none.
 * @param {Report} report
 * @returns {string}
 */
function counts(report) {
  return [
    report.ended + report.left + report.lost > 0 && `${count(report.ended)} ended, ${count(report.left)} left`,
    report.spared && `${count(report.spared)} spared`,
    report.go_on && `${count(report.go_on)} still running`,
    report.lost && `${count(report.lost)} lost track of`,
  ].filter(Boolean).join(", ");
}

/**
 * notes returns a sentence for each thing that an administrator may have to do after an order.
 * @param {Report} report
 * @returns {string[]}
 */
export function notes(report) {
  const { revoked = [], unmarked = [] } = report.survivors ?? {};
  const sentences = [
    ...revoked.map((u) => `${describeRevoked(u)} To end the jobs: ${isolate(u.command)}`),
    ...unmarked.map(describeUnmarked),
  ];
  if (report.shared) {
    sentences.unshift(`Others may depend on ${countProcesses(report.shared)} of containers or mounts. ` +
      "Restart those after the kill, even if their status looks good.");
  }

  if (sentences.length <= maxNamed) return sentences;
  return [...sentences.slice(0, maxNamed), `And ${count(sentences.length - maxNamed)} more like that.`];
}

/**
 * @param {Revoked} u
 * @returns {string}
 */
export function describeRevoked(u) {
  const why = u.end.message ? ` (${isolate(u.end.message)})` : "";
  const jobs = countProcesses(u.processes) + on(u.node);
  return `${isolate(u.user)} still has ${jobs} after a revocation by the provider${why}.`;
}

/**
 * @param {Unmarked} u
 * @returns {string}
 */
function describeUnmarked(u) {
  const pids = u.pids ?? [];
  const listed = pids.join(", ") + (u.count > pids.length ? " and others" : "");
  return [
    u.service && `A connection to ${u.service}${on(u.node)} got no mark, so any jobs from it go on.`,
    u.count && `The Unix user ${isolate(u.unix_user ?? "")} has ${countProcesses(u.count)}${on(u.node)} ` +
      `without a mark, which no kill ends: PID ${listed}.`,
  ].filter(Boolean).join(" ");
}

/**
 * summary puts the counts, the lines and the notes into one line.
 * @param {Report} [report]
 * @returns {string}
 */
export function summary(report) {
  if (!report) return "";

  const programs = lines(report).join("; ");
  const first = programs ? `${counts(report)} (${programs})` : counts(report);
  return [first, notes(report).join(" ")].filter(Boolean).join(". ");
}

/**
 * forecast returns the sentences about the processes of a dry run, which stand above their lines.
 * @param {Report} report
 * @returns {string}
 */
export function forecast(report) {
  const total = report.ended + report.left;
  const sentences = [];
  if (report.spared) sentences.push(`It spares ${countProcesses(report.spared)} of containers or mounts.`);
  if (total) sentences.push(`It also ends ${countProcesses(total)} started through SSH:`);
  return sentences.join(" ");
}

/** @param {number} n */
const countProcesses = (n) => (n === 1 ? "1 process" : `${count(n)} processes`);
