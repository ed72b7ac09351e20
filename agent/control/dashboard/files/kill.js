// The dialog that ends sessions. It first shows what would end.

import { order } from "./api.js";
import { isolateNames } from "./bidi.js";
import { byID, element, plural } from "./dom.js";
import { confirmByEnter } from "./enter.js";
import { fullName } from "./label.js";
import { carryOut } from "./results.js";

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
  byID("kill-title").textContent = `Kill ${all ? "all sessions" : "the session"} for ${name}?`;
  confirm.textContent = all ? "Kill all sessions" : "Kill session";
  if (byID("kill-lock").checked) {
    byID("kill-title").textContent = `Lock out ${name}?`;
    confirm.textContent = "Lock out";
  }
  confirm.disabled = true;
  text.textContent = "Looking for connections…";
  byID("kill-processes").replaceChildren();
  byID("kill-own").hidden = true;
  try {
    const found = await order("kill", { ...request(), dry_run: true });
    if (number !== latest) return;
    const services = [...new Set((found.connections || []).map((c) => c.service))].join(", ");
    const to = services ? ` to ${services}` : "";
    const then = byID("kill-lock").checked ? "The user will be locked out."
      : found.would_lock ? "The user will also be locked out, because the provider's cookie would be enough to sign in again."
      : "The user can sign in again.";
    text.textContent = `This terminates ${plural((found.sessions || []).length, "session")} and destroys ${plural((found.connections || []).length, "connection")}${to} on this node and any on other nodes. ${then}`;
    byID("kill-own").hidden = !found.includes_caller;
    showProcesses(found);
    confirm.disabled = false;
  } catch (error) {
    if (number === latest) text.textContent = error.message;
  }
}

/**
 * showProcesses lists the processes of a dry run in the dialog. The texts come from the Go package killreport.
 * @param {{process_forecast?: string, process_lines?: string[], process_notes?: string[], unseen?: string}} found
 */
function showProcesses(found) {
  const items = (found.process_lines ?? []).map((line) => element("li", {}, isolateNames(line)));
  const paragraph = (/** @type {string | undefined} */ text) => text && element("p", {}, isolateNames(text));

  const parts = [paragraph(found.process_forecast), items.length && element("ul", {}, ...items)];
  parts.push(...[...found.process_notes ?? [], found.unseen].map(paragraph));
  byID("kill-processes").replaceChildren(...parts.filter(Boolean));
}

function end() {
  let doing = `Killing ${byID("kill-subject").checked ? "all sessions" : "the session"} for ${name}`;
  if (byID("kill-lock").checked) doing = `Locking out ${name}`;

  carryOut(doing, () => order("kill", { ...request(), reason: byID("kill-reason").value }));
}

// openKill asks whether to end a session, or all of its user.
export function openKill(session, user, all) {
  selected = session;
  name = user;
  const dialog = byID("kill");
  byID("kill-who").textContent = fullName(session.identity);
  byID("kill-every").lastElementChild.textContent = `All sessions for ${name}`;
  byID("kill-subject").checked = all;
  byID("kill-lock").checked = false;
  byID("kill-reason").value = "";
  dialog.returnValue = "cancel";
  dialog.onclose = () => {
    if (dialog.returnValue === "end") end();
  };
  dialog.showModal();
  preview();
}

byID("kill-subject").addEventListener("change", preview);
byID("kill-lock").addEventListener("change", preview);
confirmByEnter("kill");
