// SPDX-License-Identifier: Apache-2.0

// The link in a refusal, which fills in the dialog for a grant: #grants?who=PERSON&name=GRANT. With several providers,
// it also has issuer=ISSUER.
//
// Anybody can make such a link. So it sets neither the length nor the reason, and the dialog needs a reason.

import { isolate } from "./bidi.js";
import { element } from "./dom.js";
import { openGrantDialog, setLinkedPerson } from "./grants.js";
import { field, part } from "./parts.js";
import { showReport } from "./results.js";

/** As in the configuration. */
const validName = /^[a-z0-9][a-z0-9._-]{0,62}$/;

/** A subject or an address has up to 255 characters. None may be invisible, or move its neighbours. */
const validWho = /^[^\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]{1,255}$/u;

/**
 * openGrantLink shows the dialog with the values of a link, if it has any. It gives nothing.
 * @param {URLSearchParams} link
 */
export function openGrantLink(link) {
  if (link.size === 0) return;

  const who = link.get("who")?.trim() ?? "";
  const name = link.get("name") ?? "";
  const issuer = link.get("issuer") ?? "";
  if (!validWho.test(who) || !validName.test(name) || (issuer && !validWho.test(issuer))) {
    /** @type {HTMLDialogElement} */ (part("grant")).close();
    showReport({ level: "bad", verdict: "This link has no valid user and grant. Ask for the link from the refusal message." });
    return;
  }

  openGrantDialog();
  setLinkedPerson(who, issuer);
  field("grant-who").value = who;
  field("grant-name").value = name; // without such an option, none is selected

  // The field can hide the end of a long name.
  const note = part("grant-link");
  note.append("This link requests ", element("b", {}, name), " for ", element("b", {}, isolate(who)));
  if (issuer) note.append(" at ", element("b", {}, isolate(issuer)));
  note.append(". Anyone can create such a link, so check the name.");
  if (/[^ -~]/.test(who + issuer)) note.append(" It contains non-ASCII characters, which can look like other characters.");
  note.hidden = false;

  if (field("grant-name").value !== name) {
    part("grant-error").textContent = "You aren't allowed to give or take this grant. Send the link to someone who is.";
    field("grant-confirm").disabled = true;
    field("grant-cancel").focus();
    return;
  }

  field("grant-reason").focus();
  // A reload must not ask for the same grant again.
  part("grant").addEventListener("close", () => history.replaceState(null, "", "#grants"), { once: true });
}
