// The dialog that locks a user or a group. It shows whose sessions would end before it allows the lock.

import { order } from "./api.js";
import { isolate } from "./bidi.js";
import { confirmThen } from "./confirm.js";
import { count, element, plural } from "./dom.js";
import { confirmByEnter } from "./enter.js";
import { fullName } from "./label.js";
import { field, part } from "./parts.js";

/**
 * @typedef {object} DryRun see agent/control/server/report.go
 * @property {string[] | null} sessions
 * @property {import("./label.js").User[]} [users] the first few
 * @property {number} [user_count]
 * @property {boolean} [includes_caller]
 * @property {string[]} [near]
 */

const pause = 250; // ms without typing, before the preview

let timer = 0;
let latest = 0; // the number of the last input, because answers can overtake each other

const isGroup = () => field("lock-kind").value === "group";
const name = () => field("lock-name").value.trim();
const selector = () => ({ [field("lock-kind").value]: name() });

/** @type {(text: string, className?: string) => HTMLElement} */
const line = (text, className = "") => element("p", { className }, text);

function changed() {
  const number = ++latest;
  clearTimeout(timer);
  field("lock-confirm").disabled = true;
  part("lock-preview").replaceChildren(name() && line("Looking for sessions…"));
  if (name()) timer = setTimeout(() => preview(number), pause);
}

/** @param {number} number */
async function preview(number) {
  // A preview that fails must not prevent the lock, and a node that hangs must not delay it for long.
  const lines = await order("kill", { ...selector(), lock: true, dry_run: true, timeout_seconds: 0.5 })
    .then(describe)
    .catch((error) => [line(`No preview: ${error.message}`, "warn")]);
  if (number !== latest) return;

  part("lock-preview").replaceChildren(...lines);
  field("lock-confirm").disabled = false;
}

/**
 * @param {DryRun} found
 * @returns {HTMLElement[]}
 */
function describe({ sessions, users = [], user_count: total = 0, includes_caller: includesCaller, near }) {
  if (!sessions?.length) {
    const similar = near ? ` Similar names: ${near.map((other) => isolate(other)).join(", ")}.` : "";
    return [line(`No one ${isGroup() ? "in this group" : "with this name"} is signed in.${similar}`)];
  }

  const names = users.map(fullName);
  if (total > users.length) names.push(`and ${count(total - users.length)} more`);
  const lines = [
    line(`This terminates ${plural(sessions.length, "session")} for ${plural(total, "user")}:`),
    element("ul", {}, ...names.map((text) => element("li", {}, text))),
  ];

  if (total > 1 && !isGroup()) {
    lines.push(line("All of them would be locked out. To lock only one, enter an email address or subject.", "warn"));
  }
  if (includesCaller) lines.push(line("This includes you. Only another administrator or root could lift the lock.", "bad"));
  return lines;
}

const lock = () => order("locks", {
  ...selector(),
  for_seconds: Number(field("lock-for").value),
  reason: field("lock-reason").value,
});

part("lock-open").addEventListener("click", () => {
  confirmThen("lock", () => `Locking ${isGroup() ? "group " : ""}${isolate(name())}`, lock);
  changed();
});
field("lock-name").addEventListener("input", changed);
field("lock-kind").addEventListener("change", changed);
confirmByEnter("lock");
