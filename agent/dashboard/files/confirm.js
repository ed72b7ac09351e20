// A dialog that asks before an action.

import { byID, notify } from "./dom.js";
import { showReport } from "./verdict.js";

/**
 * confirmThen shows a dialog. After a yes it calls act, shows what that returns, and calls reload.
 * @param {string} id of the dialog
 * @param {string} failed begins the message after an error
 * @param {() => Promise<import("./verdict.js").Report>} act
 * @param {() => Promise<void>} reload
 */
export function confirmThen(id, failed, act, reload) {
  const box = /** @type {HTMLDialogElement} */ (byID(id));
  box.querySelector("form")?.reset();
  box.returnValue = "cancel";

  box.onclose = async () => {
    if (box.returnValue !== "yes") return;

    try {
      showReport(await act());
    } catch (error) {
      notify(`${failed}: ${/** @type {Error} */ (error).message}`, true);
    }
    await reload().catch(() => {}); // the next update says why
  };
  box.showModal();
}
