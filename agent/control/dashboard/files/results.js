// The results of the administrator's actions, above the page. A green one stays until the next action. Any other stays
// until it is dismissed, also when the page is loaded again, because it can have the only copy of a command to run.

import { isRefusal } from "./api.js";
import { isolateNames } from "./bidi.js";
import { element } from "./dom.js";
import { part } from "./parts.js";

/**
 * The agent's words about an action, from the Go package killreport, or those of the page.
 * @typedef {object} Report
 * @property {"good" | "warn" | "bad" | "pending"} level
 * @property {string} verdict
 * @property {string[]} [details]
 * @property {string} [unseen]
 * @property {string[]} [warnings]
 * @property {string[]} [hints]
 */

const storageKey = "curfew-results";

/** @type {WeakMap<Element, Report>} */
const afterReload = new WeakMap(); // what each result that isn't green shows after the page is loaded again

let owner = ""; // the name of the administrator; empty after a sign-out

/**
 * carryOut shows that an action is under way, and then its result.
 * @param {string} doing such as "Ending the session of alice"
 * @param {() => Promise<Report>} act
 */
export async function carryOut(doing, act) {
  const pending = add({ level: "pending", verdict: `${doing}…` }, unknown(doing, "the page was reloaded"));

  const report = await act().catch((error) => failure(doing, error));
  pending.remove();
  if (owner) showReport(report);
  document.dispatchEvent(new Event("ordered"));
}

/**
 * failure describes an action that has no report. Unless the agent refused it, it may have worked.
 * @param {string} doing
 * @param {Error} error
 * @returns {Report}
 */
export function failure(doing, error) {
  if (isRefusal(error)) return { level: "bad", verdict: `${doing} failed: ${error.message}` };
  return unknown(doing, error.message);
}

/** @type {(doing: string, why: string) => Report} */
const unknown = (doing, why) => ({
  level: "bad",
  verdict: `${doing}: the result is unknown.`,
  details: [`It may have worked, but no confirmation arrived (${why}).`],
  hints: ["check the list and the audit log, and try again if it had no effect"],
});

/**
 * showReport shows a report above the earlier ones: the verdict first, in its color.
 * @param {Report} report
 */
export function showReport(report) {
  add(report, report);
}

/**
 * @param {Report} report
 * @param {Report} kept takes its place after the page is loaded again
 * @returns {HTMLElement}
 */
function add(report, kept) {
  const { level, verdict, details = [], unseen, warnings = [], hints = [] } = report;
  const lines = [...warnings.map((text) => `warning: ${text}`), ...details, ...hints.map((text) => `hint: ${text}`)];
  if (unseen) lines.push(unseen);

  const dismiss = element("button", { type: "button" }, "Dismiss");
  const result = element("div", { className: `result ${level}` },
    dismiss,
    element("strong", {}, isolateNames(verdict)),
    ...lines.map((line) => element("span", {}, isolateNames(line))));
  dismiss.onclick = () => {
    result.remove();
    save();
  };

  for (const earlier of [...part("results").children]) {
    if (earlier.matches(".good") || earlier.isEqualNode(result)) earlier.remove();
  }
  part("results").prepend(result);
  part("results").scrollTop = 0;

  if (level !== "good") afterReload.set(result, kept);
  save();
  return result;
}

function save() {
  const reports = [...part("results").children].flatMap((result) => afterReload.get(result) ?? []);
  try {
    sessionStorage.setItem(storageKey, JSON.stringify({ owner, reports }));
  } catch {
    // Without storage, they last as long as the page.
  }
}

/**
 * restoreResults shows the results that an administrator hasn't dismissed in this tab. It deletes those of anyone else.
 * @param {string} name
 */
export function restoreResults(name) {
  owner = name;
  try {
    const saved = JSON.parse(sessionStorage.getItem(storageKey) ?? "{}");
    if (saved.owner === name) saved.reports.reverse().forEach(showReport);
  } catch {
    // The browser allows no storage.
  }
  save();
}

/** forgetResults deletes all results, also those of actions that are still under way. */
export function forgetResults() {
  owner = "";
  part("results").replaceChildren();
  save();
}
