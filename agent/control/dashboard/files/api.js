// The agent's API for administrators. Errors have a message, and often a hint.

import { parse } from "./bidi.js";

export class APIError extends Error {
  constructor(body, status) {
    super(body.hint ? `${body.message}. Hint: ${body.hint}` : body.message);
    this.status = status;
  }
}

/**
 * isRefusal reports whether a request had no effect. After any other error, even one of the server, it may have had one.
 * @param {Error} error
 * @returns {boolean}
 */
export const isRefusal = (error) => error instanceof APIError && error.status < 500;

/** reading stops all requests for lists and events, present and future. Actions and getCaller don't depend on it. */
export const reading = new AbortController();
const { signal } = reading;

// With this header, the agent answers in the words of the command line: see agent/control/server/report.go.
const report = { "X-Curfew-Report": "1" };

async function request(path, options) {
  const response = await fetch(`v1/${path}`, { ...options, redirect: "error" });
  if (response.ok) return response;
  const body = await response.text().then(parse).catch(() => ({ message: `the agent responded with status ${response.status}` }));
  throw new APIError(body, response.status);
}

export async function get(path) {
  return parse(await (await request(path, { headers: report, signal })).text());
}

export async function getCaller() {
  return parse(await (await request("me")).text());
}

/**
 * ask is get for a question of the administrator. Unlike polling, it keeps the session active.
 * @param {string} path
 * @returns {Promise<any>}
 */
export async function ask(path) {
  return parse(await (await request(path, { headers: { ...report, "X-Curfew-Active": "1" }, signal })).text());
}

export async function post(path, body, more = {}) {
  const headers = { "Content-Type": "application/json", ...more };
  return parse(await (await request(path, { method: "POST", headers, body: JSON.stringify(body) })).text());
}

/**
 * order sends a kill, a lock, an unlock, a revocation or a drill. The agent answers with the report that the command line
 * would print. For a drill it returns the result, and for a dry run the result with the texts about its processes.
 * @param {string} path
 * @param {object} body
 * @returns {Promise<any>}
 */
export const order = (path, body) => post(path, body, report);

// follow calls each for every event, from those that the agent still has, until the connection ends.
export async function follow(since, each) {
  const response = await request(`events?follow=true&keep_alive=true&since=${since}`, { signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    lines.forEach((line) => each(parse(line)));
  }
}
