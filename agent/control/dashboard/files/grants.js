// SPDX-License-Identifier: Apache-2.0

// The grants in force: the list, and the dialogs that give and revoke one.

import { get, order, post } from "./api.js";
import { isolate } from "./bidi.js";
import { confirmThen } from "./confirm.js";
import { duration, element } from "./dom.js";
import { confirmByEnter } from "./enter.js";
import { namesakes, trustedEmail } from "./label.js";
import { emptyRow, field, moment, part } from "./parts.js";
import { failure, showReport } from "./results.js";

/** @typedef {{issuer: string, subject: string, email?: string, email_unverified?: boolean,
 *   email_doubted?: boolean}} Person */
/** @typedef {{roles?: string[], user?: Person, may_give?: string[], may_take?: string[]}} Caller */

/**
 * @typedef {object} Grant
 * @property {string} id
 * @property {string} name
 * @property {Person} user
 * @property {string} by
 * @property {string} reason
 * @property {string} created
 * @property {string} until
 * @property {number} left_seconds
 */

/** @type {Caller} */
let me = {};

/** The IDs of the grants in the list. A button that is replaced while it is pressed would lose the click. */
let listed = "none yet";

/** The person whom a link has put into the dialog. The issuer holds until somebody types another name. */
let linked = { who: "", issuer: "" };

const dialog = /** @type {HTMLDialogElement} */ (part("grant"));

/** safeName returns a name that the person cannot have chosen. */
const safeName = (/** @type {Person} */ user) => trustedEmail(user) || user.subject;

const holderOf = (/** @type {Grant} */ g) => isolate(safeName(g.user));

/** listedUser returns the holder of a grant under the name that the list shows. */
const listedUser = (/** @type {Grant} */ g) => ({ ...g.user, user_name: safeName(g.user) });

/** @type {(a: Person | undefined, b: Person) => boolean} */
const samePerson = (a, b) => a?.issuer === b.issuer && a?.subject === b.subject;

/** stillHeld describes a grant that an order has left in force. */
const stillHeld = (/** @type {Grant} */ g) =>
  `${holderOf(g)} keeps the grant ${g.name} from ${isolate(g.by)} until ${moment(g.until)}.`;

/**
 * offerGrants shows the button for new grants, if the caller may give or take any.
 * @param {Caller} caller
 * @returns {boolean} whether the caller may
 */
export function offerGrants(caller) {
  me = caller;
  const names = [...new Set([...(me.may_give ?? []), ...(me.may_take ?? [])])].sort();
  part("grant-name").replaceChildren(...names.map((name) => element("option", {}, name)));
  part("grant-open").hidden = names.length === 0;

  if (!me.may_give && me.user) field("grant-who").defaultValue = safeName(me.user);
  return names.length > 0;
}

/** loadGrants fetches and shows the grants. */
export async function loadGrants() {
  /** @type {Grant[]} */
  const grants = await get("grants");

  const ids = grants.map((g) => g.id).join();
  if (ids !== listed) {
    const suffix = namesakes(grants.map(listedUser));
    const rows = grants.map((g) => row(g, holderOf(g) + suffix(listedUser(g)), grants));
    part("grants").replaceChildren(...(ids ? rows : [emptyRow(5, "No grants to show.")]));
  }
  listed = ids;

  part("grants").querySelectorAll(".grant-left").forEach((left, i) => {
    left.textContent = `in ${duration(grants[i].left_seconds)}`;
  });
}

/** @param {Grant} g */
function mayRevoke(g) {
  const isOwn = samePerson(me.user, g.user);
  return isOwn || me.may_give?.includes(g.name) || me.roles?.some((role) => ["kill", "kill-all"].includes(role));
}

/**
 * @param {Grant} g
 * @param {string} holder
 * @param {Grant[]} all
 * @returns {HTMLElement}
 */
function row(g, holder, all) {
  const title = `Revoke ${g.name} from ${holder}`;
  const button = element("button", { type: "button", className: "end", ariaLabel: title }, "Revoke");
  button.onclick = () => {
    const held = all.filter((other) => other.name === g.name && samePerson(other.user, g.user)).length;
    part("revoke-every").hidden = held === 1;
    part("revoke-all-text").textContent = `Revoke all ${held} of this user's ${g.name} grants, or access will continue.`;
    field("revoke-all").defaultChecked = held > 1;

    part("revoke-title").textContent = `${title}?`;
    confirmThen("revoke", () => `Revoking ${g.name} from ${holder}`, () => revoke(g));
  };

  /** @type {(column: string, text: string | Node, detail: string) => HTMLElement} */
  const cell = (column, text, detail) => {
    const td = element("td", {}, text, element("small", {}, detail));
    td.dataset.title = column;
    return td;
  };
  return element("tr", {},
    element("td", {}, holder),
    cell("Grant", g.name, g.id),
    cell("Why", isolate(g.reason), `${isolate(g.by)} · ${moment(g.created)}`),
    cell("Ends", element("span", { className: "grant-left" }), moment(g.until)),
    element("td", { className: "number action" }, mayRevoke(g) ? button : ""));
}

/**
 * @param {Grant} g
 * @returns {Promise<import("./results.js").Report>}
 */
function revoke(g) {
  const byName = { who: g.user.subject, issuer: g.user.issuer, name: g.name };
  const which = field("revoke-all").checked ? byName : { id: g.id };
  return order("grants/revoke", { ...which, reason: field("revoke-reason").value });
}

async function give() {
  const who = field("grant-who").value.trim();
  const answer = await post("grants", {
    who,
    issuer: who === linked.who ? linked.issuer : "",
    name: field("grant-name").value,
    for_seconds: Number(field("grant-for").value) * Number(field("grant-unit").value),
    reason: field("grant-reason").value,
  });

  const trouble = (answer.longer ?? []).map(stillHeld);
  if (!answer.services) trouble.push("No rule refers to it, so it has no effect.");
  if (answer.unconfirmed_nodes) trouble.push(`It may not work yet on ${answer.unconfirmed_nodes.join(", ")}.`);

  const g = answer.grant;
  const verdict = `${holderOf(g)} has the ${g.name} grant until ${moment(g.until)}.`;
  showReport({ level: trouble.length ? "warn" : "good", verdict, details: trouble });
}

/** openGrantDialog shows the empty dialog for a new grant. */
export function openGrantDialog() {
  dialog.querySelector("form")?.reset();
  setLinkedPerson("", "");
  part("grant-link").replaceChildren();
  part("grant-link").hidden = true;
  part("grant-error").textContent = "";
  field("grant-confirm").disabled = false;
  dialog.showModal();
}

/**
 * setLinkedPerson notes whom the open dialog is for. The issuer can be empty.
 * @param {string} who
 * @param {string} issuer
 */
export function setLinkedPerson(who, issuer) {
  linked = { who, issuer };
}

part("grant-open").addEventListener("click", openGrantDialog);

// After a mistake, the dialog stays open with all that was typed.
dialog.addEventListener("submit", async (event) => {
  event.preventDefault();
  field("grant-confirm").disabled = true;
  try {
    await give();
    dialog.close();
  } catch (error) {
    const { verdict, details = [], hints = [] } = failure("Giving the grant", /** @type {Error} */ (error));
    part("grant-error").textContent = [verdict, ...details, ...hints.map((text) => `Hint: ${text}`)].join(" ");
  }

  field("grant-confirm").disabled = false;
  await loadGrants().catch(() => {}); // the next update says why
});

confirmByEnter("grant");
confirmByEnter("revoke");
