// A dialog that asks before an action.

import { byID, notify } from "./dom.js";

/**
 * confirmThen shows a dialog. After a yes it calls act, shows what that returns, and calls reload.
 * @param {string} id of the dialog
 * @param {string} failed begins the message after an error
 * @param {() => Promise<{text: string, bad: boolean}>} act
 * @param {() => Promise<void>} reload
 */
export function confirmThen(id, failed, act, reload) {
  const box = /** @type {HTMLDialogElement} */ (byID(id));
  box.querySelector("form")?.reset();
  box.returnValue = "cancel";

  box.onclose = async () => {
    if (box.returnValue !== "yes") return;

    try {
      const { text, bad } = await act();
      notify(text, bad);
    } catch (error) {
      notify(`${failed}: ${/** @type {Error} */ (error).message}`, true);
    }
    await reload().catch(() => {}); // the next update says why
  };
  box.showModal();
}
