// SPDX-License-Identifier: Apache-2.0

// What Enter does in the fields of a dialog.

import { element } from "./dom.js";

/**
 * confirmByEnter makes Enter after a reason press the button that confirms. In another field, Enter goes to the reason.
 * It never closes the dialog without the action.
 * @param {string} id of a dialog with the elements ID-reason and ID-confirm
 */
export function confirmByEnter(id) {
  const reason = /** @type {HTMLInputElement} */ (document.getElementById(`${id}-reason`));
  const confirm = /** @type {HTMLButtonElement} */ (document.getElementById(`${id}-confirm`));
  // Enter presses the first button of a form, and so does the Go key of a phone.
  const first = element("button", { className: "hidden", tabIndex: -1, ariaHidden: "true" });
  reason.form?.prepend(first);
  first.addEventListener("click", (/** @type {Event} */ event) => {
    event.preventDefault();
    const inReason = document.activeElement === reason;
    if (inReason && reason.value.trim() !== "") {
      setTimeout(() => confirm.click()); // outside of this submission; does nothing while the button is disabled
    } else if (inReason) {
      reason.setCustomValidity(reason.required ? "Enter a reason." : `Enter a reason, or click ${confirm.textContent}.`);
      reason.reportValidity();
    } else {
      reason.focus();
    }
  });
  for (const type of ["input", "blur"]) reason.addEventListener(type, () => reason.setCustomValidity(""));
  confirm.addEventListener("click", () => reason.setCustomValidity(""));
  document.getElementById(`${id}-cancel`)?.addEventListener("click", () => reason.closest("dialog")?.close("cancel"));
}
