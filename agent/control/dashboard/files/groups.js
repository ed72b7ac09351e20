// SPDX-License-Identifier: Apache-2.0

// The groups of a person: a few in the row, and all in a dialog.

import { isolate } from "./bidi.js";
import { count, element, plural } from "./dom.js";

const shown = 3; // groups in a row
const longest = 40; // characters of a group in a row

/**
 * groupsOf returns the first groups of a person, and a button for all of them if the row does not show everything.
 * @param {string} name of the person
 * @param {string[]} groups
 * @returns {HTMLElement}
 */
export function groupsOf(name, groups) {
  const first = groups.slice(0, shown);
  const short = first.map((g) => ([...g].length > longest ? `${[...g].slice(0, longest).join("")}…` : g));
  const list = element("small", {}, short.map((group) => isolate(group)).join(", "));
  if (groups.length > shown || short.some((group, i) => group !== first[i])) {
    const text = groups.length > shown ? `and ${count(groups.length - shown)} more` : "show in full";
    const onclick = () => showAll(name, groups);
    list.append(" ", element("button", { type: "button", className: "link", onclick }, text));
  }
  return list;
}

/**
 * @param {string} name
 * @param {string[]} groups
 */
function showAll(name, groups) {
  const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("groups"));
  dialog.querySelector("h2")?.replaceChildren(`${plural(groups.length, "group")} for ${name}`);
  dialog.querySelector("ul")?.replaceChildren(...groups.map((group) => element("li", {}, isolate(group))));
  dialog.showModal();
}
