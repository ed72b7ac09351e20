// SPDX-License-Identifier: Apache-2.0

// Keeps the text of users from changing the order of the text around it.

/**
 * disarm replaces the controls for the direction of text with a visible sign, as the command line does.
 * @param {string} text
 * @returns {string}
 */
export const disarm = (text) => text.replace(/\p{Bidi_Control}/gu, "\uFFFD");

// rightToLeft matches the blocks of the scripts that run from right to left.
const rightToLeft = /[\u0590-\u08FF\uFB1D-\uFDFF\uFE70-\uFEFC\u{10800}-\u{10FFF}\u{1E800}-\u{1EFFF}]/u;

/**
 * isolate returns a name or a reason for use in a sentence. Hebrew or Arabic keeps its own direction, and moves no
 * neighbour.
 * @param {string} [text]
 * @returns {string}
 */
export function isolate(text = "") {
  const plain = disarm(text).replace(/[\p{Cc}\u2029]/gu, " "); // the end of a paragraph would end the isolation
  return rightToLeft.test(plain) ? `\u2068${plain}\u2069` : plain;
}

const rightToLeftWords = new RegExp(`${rightToLeft.source}+(?: +${rightToLeft.source}+)*`, "gu");

/**
 * isolateNames is isolate for a sentence of the agent, which has the names in it already.
 * @param {string} sentence
 * @returns {string}
 */
export const isolateNames = (sentence) =>
  disarm(sentence).replace(/[\p{Cc}\u2029]/gu, " ").replace(rightToLeftWords, (words) => isolate(words));

/**
 * parse reads JSON of the agent, and disarms its texts. Subjects stay exact, because requests name users by them: show
 * them with isolate.
 * @param {string} json
 * @returns {any}
 */
export const parse = (json) =>
  JSON.parse(json, (key, value) => (typeof value === "string" && key !== "subject" ? disarm(value) : value));
