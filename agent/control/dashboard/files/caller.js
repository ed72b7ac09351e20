// Who uses the page. Without a session or a role, the page is emptied and waits. It is loaded again when the caller
// changes, so no view has to know how to resume.

import { getCaller, reading } from "./api.js";
import { element, notify } from "./dom.js";
import { part } from "./parts.js";
import { forgetResults } from "./results.js";

/** @typedef {import("./grants.js").Caller & {name: string}} Caller */

/** Each part that can show something about users, and a copy from before it did. */
const blanks = [...document.querySelectorAll("main, dialog, datalist")]
  .map((used) => ({ used, blank: used.cloneNode(true) }));

let known = ""; // the name and the rights of the caller; empty without a session
let signingOut = false;

/** @param {Caller} me */
const describe = (me) => JSON.stringify([me.name, me.roles, me.may_give, me.may_take]);

/** isClosed reports whether the page was emptied. */
export const isClosed = () => reading.signal.aborted;

/**
 * meetCaller returns the caller for whom the page is set up.
 * @returns {Promise<Caller>}
 */
export async function meetCaller() {
  const me = await getCaller();
  known = describe(me);
  return me;
}

/** checkCaller loads the page again after a new sign-in, or if the user or the roles have changed. */
export async function checkCaller() {
  const before = known;
  const now = describe(await getCaller());
  if (known === before && now !== known) location.reload(); // an answer from before a sign-out doesn't count
}

/**
 * closePage empties the page. The first error stays on it. The results of actions stay too, unless the user has signed
 * out, because the last action can be what ended the session.
 * @param {Error & {status?: number}} error
 */
export function closePage(error) {
  const lacksRole = error.status === 403;
  if (!lacksRole) {
    known = "";
    part("me").textContent = "";
    part("sign-out").hidden = true;
    if (signingOut) forgetResults();
  }
  if (isClosed()) return;

  reading.abort();
  for (const { used, blank } of blanks) {
    // The dialog of a link tells a user without a role whom to send the link to.
    if (!lacksRole || !used.matches("#grant[open]")) used.replaceWith(blank);
  }
  document.body.classList.add("closed");
  offerSignIn(error.message, true);
}

/**
 * @param {string} why
 * @param {boolean} bad
 */
function offerSignIn(why, bad) {
  notify(`${why}. `, bad);
  const href = `/.curfew/sign-in?keep=1&to=${encodeURIComponent(location.pathname)}${location.hash}`;
  part("notice").append(element("a", { href }, "Sign in again"));
}

async function signOut() {
  signingOut = true;
  const answer = await fetch("/v1/session", { method: "DELETE" })
    .then((response) => (response.ok ? response.json() : undefined))
    .catch(() => undefined);
  if (!answer) {
    if (known) notify("You may still be signed in, because the agent didn't confirm the sign-out. Try again.", true);
    return;
  }

  const text = `You are signed out${answer.unconfirmed ? " here, but another node hasn't confirmed it" : ""}`;
  closePage(new Error(text));
  offerSignIn(text, false); // a refused update may have closed the page first
}

part("sign-out").addEventListener("click", signOut);
