// SPDX-License-Identifier: Apache-2.0

// Gives long names and addresses places to wrap, so that the browser need not break them in the middle of a word.

const longWord = /\S{28,}/g;
const separator = /[.@/_]+|:(?!\d+$)/g; // a port stays with its host

/**
 * allowWrapping lets each long word in an element wrap after its separators. The text stays the same.
 * @param {HTMLElement} root
 */
export function allowWrapping(root) {
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  const texts = [];
  while (walker.nextNode()) texts.push(/** @type {Text} */ (walker.currentNode));

  for (const text of texts) {
    const places = [...text.data.matchAll(longWord)].flatMap((word) =>
      [...word[0].matchAll(separator)].map((found) => word.index + found.index + found[0].length));
    for (const place of places.reverse()) text.splitText(place).before(document.createElement("wbr"));
  }
}
