// SPDX-License-Identifier: Apache-2.0
//
// Uses a library as an application does. It prints "ready" after the first answer, and then one line for each line that it reads.
//
//	node client.mjs LIBRARY HOST PORT CERT KEY CA [COOKIE]

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

const [library, host, port, cert, key, ca, cookie] = process.argv.slice(2);
const tls = { cert: readFileSync(cert), key: readFileSync(key), ca: readFileSync(ca) };
const say = (text) => console.log(String(text).split("\n")[0]);

const libraries = {
  async pg() {
    const { default: pg } = await import("pg");
    const pool = new pg.Pool({ host, port, user: "postgres", max: 1, ssl: tls });
    pool.on("error", (e) => say(`pool: ${e.message}`));
    return async () => (await pool.query("select 42 as answer")).rows[0].answer;
  },
  async mysql2() {
    const { createPool } = await import("mysql2/promise");
    const pool = createPool({ host, port, user: "alice", password: process.env.PASSWORD, database: "shop", connectionLimit: 1, ssl: tls });
    return async () => (await pool.query("select 42 as answer"))[0][0].answer;
  },
  async ioredis() {
    const { default: Redis } = await import("ioredis");
    const redis = new Redis({ host, port, tls, maxRetriesPerRequest: 1, retryStrategy: () => 200 });
    let last;
    redis.on("error", (e) => { if (e.message !== last) say(`client: ${(last = e.message)}`); });
    await redis.set("answer", "42");
    return () => redis.get("answer");
  },
  async ws() {
    const { WebSocket } = await import("ws");
    const socket = new WebSocket(`wss://${host}:${port}/live`, { headers: { Cookie: cookie, Host: "live.curfew.test" }, servername: "live.curfew.test", ca: tls.ca });
    socket.on("close", (code, reason) => say(`closed: ${code} ${reason}`));
    socket.on("error", (e) => say(`socket: ${e.message}`));
    await new Promise((open) => socket.on("message", open));
    return async () => "42";
  },
};

const ask = await libraries[library]();
await ask();
say("ready");
for await (const _ of createInterface({ input: process.stdin })) {
  await ask().then((answer) => say(`answer: ${answer}`), (e) => say(`error: ${e.message}`));
}
process.exit(0);
