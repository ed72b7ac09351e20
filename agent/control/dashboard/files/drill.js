// SPDX-License-Identifier: Apache-2.0

// The drill, which proves that a kill and a deadline end connections on every node.

import { order } from "./api.js";
import { isolate } from "./bidi.js";
import { count, duration, element, fill, plural, took } from "./dom.js";
import { moment, part, say, secondsSince, showNotices } from "./parts.js";

/** @typedef {{time: string, node: string, by: string, passed: boolean, nodes: number, failures?: string}} LastDrill */
/** @typedef {{last_byte_seconds: number, bytes_after_end: number, gate_open?: boolean, error?: string}} Stream */
/** @typedef {{name: string, state: string, kill?: Stream, deadline?: Stream}} DrilledNode */
/** @typedef {import("./verdict.js").Verdict} Verdict */
/** @typedef {{nodes: DrilledNode[] | null, took_seconds: number, verdict: Verdict, only_member?: string}} Result */

/** @type {Record<string, string>} */
const states = { failed: "FAILED", outdated: "too old", silent: "no response" };

/**
 * showLastDrill shows the newest drill of any node, among the figures and in its view.
 * @param {LastDrill} [drill]
 */
export function showLastDrill(drill) {
  part("figure-drill").className = drill ? (drill.passed ? "good" : "bad") : "";
  if (!drill) {
    say("figure-drill", "–");
    say("detail-drill", "none yet");
    say("drill-last", "No drills have been run yet.");
    return;
  }

  const age = `${duration(secondsSince(drill.time))} ago`;
  const outcome = drill.passed ? `passed on ${plural(drill.nodes, "node")}` : `FAILED: ${isolate(drill.failures)}`;
  say("figure-drill", drill.passed ? "Passed" : "Failed");
  say("detail-drill", age);
  say("drill-last",
    `Last drill: ${moment(drill.time)} (${age}), by ${isolate(drill.by)} on ${drill.node}. It ${outcome}.`);
}

/**
 * drillProblems returns a problem if the newest drill has failed.
 * @param {LastDrill} [drill]
 * @returns {import("./health.js").Problem[]}
 */
export function drillProblems(drill) {
  if (!drill || drill.passed) return [];

  return [{
    about: "drill",
    text: `failed on ${moment(drill.time)}: ${isolate(drill.failures)}`,
    hint: "fix the cause, then run another drill",
  }];
}

/**
 * offerDrill shows the button that runs a drill.
 * @param {() => void} ended is called after each drill
 */
export function offerDrill(ended) {
  const button = part("drill-run");
  button.hidden = false;
  part("drill-role").hidden = true;

  button.onclick = async () => {
    if (button.ariaDisabled === "true") return;

    button.ariaDisabled = "true"; // a disabled button would lose the focus
    await run();
    button.ariaDisabled = "false";
    ended();
  };
}

async function run() {
  part("drill-table").hidden = true;
  showNotices("drill-problems", []);
  showOutcome("The drill is running. This usually takes a few seconds.", "");

  try {
    showResult(await order("drill", {}));
  } catch (error) {
    showOutcome(`The drill returned no result: ${/** @type {Error} */ (error).message}`, "bad");
  }
}

/** @param {Result} result */
function showResult(result) {
  const nodes = result.nodes ?? [];
  const passed = nodes.filter((n) => n.state === "passed").length;
  if (result.verdict.over) {
    const where = result.only_member ? `${result.only_member} (the only node)` : plural(passed, "node");
    showOutcome(`The drill passed on ${where} in ${took(result.took_seconds)}.`, "good");
  } else {
    showOutcome(`The drill FAILED: ${passed} of ${plural(nodes.length, "node")} passed.`, "bad");
  }

  showNotices("drill-problems", result.verdict.problems ?? []);
  fill("drill-nodes", nodes.map(row));
  part("drill-table").hidden = nodes.length === 0;
}

/**
 * @param {string} text
 * @param {string} level
 */
function showOutcome(text, level) {
  say("drill-outcome", text);
  part("drill-outcome").className = `outcome ${level}`;
}

/**
 * @param {DrilledNode} n
 * @returns {HTMLTableRowElement}
 */
function row(n) {
  const level = { passed: "good", failed: "bad", silent: "bad" }[n.state] ?? "warn";
  const figures = [n.kill, n.deadline].flatMap(figuresOf);
  return element("tr", {},
    element("td", {}, n.name),
    element("td", { className: level }, states[n.state] ?? n.state),
    ...figures.map((text) => element("td", { className: "number" }, text)));
}

/**
 * figuresOf returns the time until the last byte of a stream, and the bytes after its end.
 * @param {Stream} [s]
 * @returns {string[]}
 */
function figuresOf(s) {
  if (!s || s.error) return ["–", "–"];
  return [`${(s.last_byte_seconds * 1000).toFixed(1)} ms`, count(s.bytes_after_end) + (s.gate_open ? " (gate open)" : "")];
}
