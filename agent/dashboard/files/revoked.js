// SPDX-License-Identifier: Apache-2.0

// The people whose jobs on SSH hosts go on after a revocation by their provider.

import { get } from "./api.js";
import { isolate } from "./bidi.js";
import { count, element } from "./dom.js";
import { part } from "./parts.js";
import { describeRevoked } from "./processes.js";

const shown = 10;

/** loadRevoked asks all nodes that track processes. After an error, the page keeps the last answer. */
export async function loadRevoked() {
  const answer = await get("processes").catch(() => undefined); // the other requests report an outage
  if (!answer) return;

  /** @type {import("./processes.js").Revoked[]} */
  const revoked = answer.revoked ?? [];
  const items = revoked.slice(0, shown).map((u) => {
    return element("li", {}, describeRevoked(u), element("small", {}, `To end the jobs: ${isolate(u.command)}`));
  });
  if (revoked.length > shown) {
    items.push(element("li", {}, `And ${count(revoked.length - shown)} more; see: curfew processes`));
  }

  part("revoked-list").replaceChildren(...items);
  part("revoked").hidden = items.length === 0;
}
