// A dialog that asks before an action.

import { byID } from "./dom.js";
import { carryOut } from "./results.js";

/**
 * confirmThen shows a dialog. After a yes it calls act, and shows what that returns.
 * @param {string} id of the dialog
 * @param {() => string} doing names the action, as for carryOut
 * @param {() => Promise<import("./results.js").Report>} act
 */
export function confirmThen(id, doing, act) {
  const box = /** @type {HTMLDialogElement} */ (byID(id));
  box.querySelector("form")?.reset();
  box.returnValue = "cancel";

  box.onclose = () => {
    if (box.returnValue === "yes") carryOut(doing(), act);
  };
  box.showModal();
}
