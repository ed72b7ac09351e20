// The locks in force: the list, and the dialogs that make and lift one.

import { get, order } from "./api.js";
import { isolate } from "./bidi.js";
import { duration, element } from "./dom.js";
import { confirmThen } from "./confirm.js";
import { confirmByEnter } from "./enter.js";
import { label, namesakes, providers } from "./label.js";
import "./lockform.js";
import { moment, refocus } from "./parts.js";

/**
 * @typedef {object} Lock
 * @property {string} id
 * @property {string} [subject]
 * @property {string} [group]
 * @property {import("./label.js").User[]} [users]
 * @property {string} by
 * @property {string} [reason]
 * @property {string} created
 * @property {string} [expires]
 */

/** @param {string} id */
const input = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/** @param {string} id */
const dialog = (id) => /** @type {HTMLDialogElement} */ (document.getElementById(id));

/**
 * target says whom a lock keeps out.
 * @param {Lock} lock
 * @param {ReturnType<typeof namesakes>} suffix
 * @returns {string}
 */
export function target(lock, suffix) {
  if (lock.group) return `group ${isolate(lock.group)}`;
  const user = lock.users?.[0] ?? {};
  return isolate(lock.subject) || label(user) + suffix(user) || "no one yet";
}

/**
 * loadLocks fetches and shows the locks.
 * @param {boolean} mayKill adds the buttons that make and lift locks
 */
export async function loadLocks(mayKill) {
  /** @type {Lock[]} */
  const locks = await get("locks");
  if (dialog("unlock").open) return; // opened meanwhile: the focus will return to its button
  const none = element("tr", {}, element("td", { className: "empty", colSpan: 4 }, "No one is locked out."));
  const focused = /** @type {HTMLElement | null} */ (document.activeElement)?.dataset?.lock;
  const rows = input("locks");
  const users = locks.flatMap((lock) => lock.users ?? []);
  const suffix = namesakes(users);
  const provider = providers(users);
  const now = locks.length ? locks.map((lock) => row(lock, suffix, provider, mayKill)) : [none];
  input("lock-open").hidden = !mayKill;
  // A button that is replaced while it is pressed loses the click.
  if (now.length === rows.children.length && now.every((tr, i) => tr.isEqualNode(rows.children[i]))) return;
  rows.replaceChildren(...now);
  if (focused) refocus([...rows.querySelectorAll("button")].find((b) => b.dataset.lock === focused) ?? input("lock-open"));
}

/**
 * @param {Lock} lock
 * @param {ReturnType<typeof namesakes>} suffix
 * @param {ReturnType<typeof providers>} provider
 * @param {boolean} mayKill
 * @returns {HTMLElement}
 */
function row(lock, suffix, provider, mayKill) {
  const users = lock.users ?? [];
  const name = target(lock, suffix);
  const subjects = users.map((u) => isolate(u.subject) + provider(u)).filter((text) => text !== name).join(", ");
  const ends = lock.expires ? `in ${duration((Date.parse(lock.expires) - Date.now()) / 1000)}` : "when lifted";
  const made = `${isolate(lock.by)} · ${moment(lock.created)}`;
  const lift = element("button", { type: "button", ariaLabel: `Unlock ${name}` }, "Unlock");
  lift.onclick = () => askToLift(lock, name);
  lift.dataset.lock = lock.id;
  const until = element("td", {}, ends);
  until.dataset.title = "Ends";
  return element("tr", {},
    element("td", {}, name, element("small", {}, subjects)),
    element("td", {}, isolate(lock.reason), element("small", {}, made)),
    until,
    element("td", { className: "number action" }, mayKill ? lift : ""));
}

/**
 * @param {Lock} lock
 * @param {string} name of its target, as the list shows it
 */
function askToLift(lock, name) {
  input("unlock-title").textContent = `Lift the lock on ${name}?`;
  confirmThen("unlock", () => `Lifting the lock on ${name}`,
    () => order("unlock", { id: lock.id, reason: input("unlock-reason").value }));
}

confirmByEnter("unlock");
