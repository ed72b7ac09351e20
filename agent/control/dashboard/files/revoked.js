// SPDX-License-Identifier: Apache-2.0

// The people whose jobs on SSH hosts go on after a revocation by their provider.

import { get } from "./api.js";
import { isolateNames } from "./bidi.js";
import { count, element } from "./dom.js";
import { part } from "./parts.js";

const shown = 10;

/** loadRevoked asks all nodes that track processes. After an error, the page keeps the last answer. */
export async function loadRevoked() {
  const answer = await get("processes?revoked=true").catch(() => undefined); // the other requests report an outage
  if (!answer) return;

  /** @type {string[]} */
  const revoked = answer.process_notes ?? []; // a sentence for each person and node
  const items = revoked.slice(0, shown).map((note) => element("li", {}, isolateNames(note)));
  if (revoked.length > shown) {
    items.push(element("li", {}, `And ${count(revoked.length - shown)} more; see: curfew processes`));
  }

  part("revoked-list").replaceChildren(...items);
  part("revoked").hidden = items.length === 0;
}
