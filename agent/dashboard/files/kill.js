// The dialog that ends sessions. It first shows what would end.

import { order, post } from "./api.js";
import { caveats } from "./caveats.js";
import { byID, element, notify, plural, took } from "./dom.js";
import { confirmByEnter } from "./enter.js";
import { counts, forecast, inClusters, lines, notes, processesOf, untracked } from "./processes.js";
import { statements } from "./statements.js";
import { explain } from "./verdict.js";

let selected; // the session of the dialog
let name = ""; // of its user, as the list shows it
let latest = 0; // the number of the last preview, because answers can overtake each other

function request() {
  if (byID("kill-lock").checked) return { session: selected.id, lock: true };
  const { issuer, subject } = selected.identity;
  return byID("kill-subject").checked ? { issuer, subject } : { session: selected.id };
}

async function preview() {
  const text = byID("kill-preview");
  const confirm = byID("kill-confirm");
  const number = ++latest;
  const all = byID("kill-subject").checked || byID("kill-lock").checked;
  byID("kill-title").textContent = `End ${all ? "all sessions" : "the session"} of ${name}?`;
  confirm.textContent = all ? "End all sessions" : "End session";
  if (byID("kill-lock").checked) {
    byID("kill-title").textContent = `Lock out ${name}?`;
    confirm.textContent = "Lock out";
  }
  confirm.disabled = true;
  text.textContent = "Looking for connections…";
  byID("kill-processes").replaceChildren();
  try {
    const found = await post("kill", { ...request(), dry_run: true });
    if (number !== latest) return;
    const services = [...new Set((found.connections || []).map((c) => c.service))].join(", ");
    const to = services ? ` to ${services}` : "";
    const then = byID("kill-lock").checked ? "The user is locked out." : "The user can authenticate again.";
    text.textContent = `This ends ${plural((found.sessions || []).length, "session")} and destroys ${plural((found.connections || []).length, "connection")}${to} on this node, and all on other nodes. ${then}`;
    showProcesses(found);
    confirm.disabled = false;
  } catch (error) {
    if (number === latest) text.textContent = error.message;
  }
}

/**
 * showProcesses lists the processes of a dry run in the dialog.
 * @param {import("./processes.js").KillResult} found
 */
function showProcesses(found) {
  const report = processesOf(found);
  const items = lines(report).map((line) => element("li", {}, line));
  const paragraph = (/** @type {string} */ text) => text && element("p", {}, text);

  const parts = [paragraph(forecast(report)), items.length && element("ul", {}, ...items)];
  parts.push(...[...notes(report), untracked(found), inClusters(found)].map(paragraph));
  byID("kill-processes").replaceChildren(...parts.filter(Boolean));
}

// outcome describes the result of a kill on all nodes. Bad says that the administrator has more to do.
export function outcome(result) {
  const { text, bad } = endOf(result);
  const more = caveats(result);
  const sentences = [result.lock && "The lock is made.", text, ...more].filter(Boolean).join(" ");

  const report = processesOf(result);
  const processes = counts(report) && [`Processes: ${counts(report)}`, ...lines(report)].join("\n• ");
  const paragraphs = [sentences, processes, ...notes(report), untracked(result), inClusters(result)];
  return { text: paragraphs.filter(Boolean).join("\n"), bad: bad || more.length > 0 || report.shared > 0 };
}

function endOf(result) {
  const nodes = result.nodes?.length ? result.nodes : [result];
  const destroyed = nodes.reduce((sum, n) => sum + n.destroyed, 0);
  const oneConnection = !result.sessions?.length && result.connections?.length;
  const sessions = oneConnection ? "The session goes on" : `${plural((result.sessions || []).length, "session")} ended`;
  const ended = `${sessions}: ${plural(destroyed, "connection")} destroyed in ${took(result.took_seconds)}`;

  const { suffix } = statements(result);
  const trouble = explain(result.verdict);
  if (trouble) return { text: `${ended}${suffix}. ${trouble}`, bad: true };
  return { text: `${ended}, and none is left${suffix}.`, bad: false };
}

async function end() {
  try {
    const { text, bad } = outcome(await order("kill", { ...request(), reason: byID("kill-reason").value }));
    notify(text, bad);
  } catch (error) {
    notify(`${byID("kill-lock").checked ? "Not locked" : "Not ended"}: ${error.message}`, true);
  }
}

// openKill asks whether to end a session, or all of its user. done is called after the kill.
export function openKill(session, user, done, all) {
  selected = session;
  name = user;
  const dialog = byID("kill");
  byID("kill-every").lastElementChild.textContent = `All sessions of ${name}`;
  byID("kill-subject").checked = all;
  byID("kill-lock").checked = false;
  byID("kill-reason").value = "";
  dialog.returnValue = "cancel";
  dialog.onclose = async () => {
    if (dialog.returnValue !== "end") return;
    await end();
    done();
  };
  dialog.showModal();
  preview();
}

byID("kill-subject").addEventListener("change", preview);
byID("kill-lock").addEventListener("change", preview);
confirmByEnter("kill");
