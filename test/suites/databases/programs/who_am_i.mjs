// SPDX-License-Identifier: Apache-2.0
//
// Prints the answer to a statement at each target, with the protocol's library. A target is a JSON object.
//
//	node who_am_i.mjs PROTOCOL STATEMENT TARGET...

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { checkServerIdentity } from "node:tls";

const require = createRequire(new URL("../../clients/programs/", import.meta.url));
const [protocol, statement, ...targets] = process.argv.slice(2);

const libraries = {
  async postgres({ host, port, user, password }, ssl) {
    const client = new (require("pg").Client)({ host, port, user, password, database: "shop", ssl });
    await client.connect();
    return Object.values((await client.query(statement)).rows[0])[0];
  },
  async mysql({ host, port, user, password }, ssl) {
    const conn = await require("mysql2/promise").createConnection({ host, port, user, password, database: "shop", ssl });
    return Object.values((await conn.query(statement))[0][0])[0];
  },
  async redis({ host, port, user, password }, tls) {
    const Redis = require("ioredis");
    return new Redis({ host, port, username: user, password, tls, retryStrategy: null }).call(...statement.split(" "));
  },
};

for (const text of targets) {
  const target = JSON.parse(text, (_, value) => value || undefined);
  const read = (name) => readFileSync(`${target.keys}/${name}`);
  const tls = target.keys && {
    cert: read("cert.pem"), key: read("key.pem"), ca: read("ca.pem"), servername: target.servername,
    checkServerIdentity: (_, cert) => checkServerIdentity(target.host, cert), // it has no names of services
  };
  console.log("answer:", await libraries[protocol](target, tls).catch((error) => error.message));
}
process.exit(0);
