// The locks in force: the list, and the dialogs that make and lift one.

import { get, order } from "./api.js";
import { isolate } from "./bidi.js";
import { duration, element } from "./dom.js";
import { confirmThen } from "./confirm.js";
import { confirmByEnter } from "./enter.js";
import { label, namesakes } from "./label.js";
import { moment } from "./parts.js";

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
 * @returns {string}
 */
export function target(lock) {
  if (lock.group) return `group ${isolate(lock.group)}`;
  return isolate(lock.subject) || label(lock.users?.[0] ?? {}) || "nobody yet";
}

/**
 * loadLocks fetches and shows the locks.
 * @param {boolean} mayKill adds the buttons that make and lift locks
 */
export async function loadLocks(mayKill) {
  /** @type {Lock[]} */
  const locks = await get("locks");
  if (dialog("unlock").open) return; // opened meanwhile: the focus will return to its button
  const none = element("tr", {}, element("td", { className: "empty", colSpan: 4 }, "Nobody is locked out."));
  const focused = /** @type {HTMLElement | null} */ (document.activeElement)?.dataset?.lock;
  const rows = input("locks");
  const suffix = namesakes(locks.flatMap((lock) => lock.users ?? []));
  const now = locks.length ? locks.map((lock) => row(lock, suffix, mayKill)) : [none];
  input("lock-open").hidden = !mayKill;
  // A button that is replaced while it is pressed loses the click.
  if (now.length === rows.children.length && now.every((tr, i) => tr.isEqualNode(rows.children[i]))) return;
  rows.replaceChildren(...now);
  if (focused) ([...rows.querySelectorAll("button")].find((b) => b.dataset.lock === focused) ?? input("lock-open")).focus();
}

/**
 * @param {Lock} lock
 * @param {ReturnType<typeof namesakes>} suffix
 * @param {boolean} mayKill
 * @returns {HTMLElement}
 */
function row(lock, suffix, mayKill) {
  const users = lock.users ?? [];
  const name = target(lock) + (lock.subject || lock.group ? "" : suffix(users[0] ?? {}));
  const subjects = users.map((u) => isolate(u.subject) + suffix(u)).filter((subject) => subject !== name).join(", ");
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
 * ask shows a dialog as confirmThen does, and then fetches the locks again.
 * @param {string} id
 * @param {string} failed
 * @param {() => Promise<import("./verdict.js").Report>} act
 */
const ask = (id, failed, act) => confirmThen(id, failed, act, () => loadLocks(true));

/**
 * @param {Lock} lock
 * @param {string} name of its target, as the list shows it
 */
function askToLift(lock, name) {
  input("unlock-title").textContent = `Lift the lock on ${name}?`;
  ask("unlock", "Not unlocked", () => order("unlock", { id: lock.id, reason: input("unlock-reason").value }));
}

input("lock-open").addEventListener("click", () => ask("lock", "Not locked", () => order("locks", {
  [input("lock-kind").value]: input("lock-name").value.trim(),
  for_seconds: Number(input("lock-for").value),
  reason: input("lock-reason").value,
})));
confirmByEnter("lock");
confirmByEnter("unlock");
