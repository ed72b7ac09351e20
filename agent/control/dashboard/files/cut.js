// The button and the dialog that end one connection.

import { order } from "./api.js";
import { confirmThen } from "./confirm.js";
import { byID, element } from "./dom.js";
import { confirmByEnter } from "./enter.js";

/** @typedef {{id: number, node: string, service: string, source: string}} Connection */

const field = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (byID(id));

/**
 * cutButton returns the button that asks whether to end a connection.
 * @param {Connection} connection
 * @param {string} user as the list shows the name
 * @returns {HTMLElement}
 */
export function cutButton(connection, user) {
  const what = `${user}'s connection to ${connection.service}`;
  const title = `Close ${what}`;
  const button = element("button", { type: "button", className: "end", ariaLabel: title }, "Close");
  button.dataset.connection = `${connection.node} ${connection.id}`;

  button.onclick = () => {
    field("cut-title").textContent = `${title}?`;
    field("cut-about").textContent =
      `This closes the connection from ${connection.source} and cancels its statement. The session stays live.`;
    confirmThen("cut", () => `Closing ${what}`, () => cut(connection));
  };
  return button;
}

/**
 * @param {Connection} connection
 * @returns {Promise<import("./results.js").Report>}
 */
function cut({ id, node }) {
  return order("kill", { connection: id, node, reason: field("cut-reason").value });
}

confirmByEnter("cut");
