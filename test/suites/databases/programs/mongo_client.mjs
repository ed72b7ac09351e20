// SPDX-License-Identifier: Apache-2.0
//
// Uses MongoDB through the Node.js driver. It reads a URL from its input, so that a test can start it before the session.
//
//	node mongo_client.mjs results|write|idle COLLECTION

import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const require = createRequire(new URL("../../clients/programs/", import.meta.url));
const { BSON, MongoClient } = require("mongodb");
const [mode, name] = process.argv.slice(2);
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

console.log("started");
const url = (await lines.next()).value;
const client = new MongoClient(url, { compressors: ["zlib"], maxPoolSize: 1, heartbeatFrequencyMS: 500 });
const collection = client.db("shop").collection(name);

async function digest(cursor) {
  const hash = createHash("sha256");
  for await (const document of cursor) {
    hash.update(BSON.serialize(document));
  }
  return hash.digest("hex");
}

const modes = {
  async results() {
    await collection.drop();

    // One document of 15 MB, and enough small ones for several batches in each direction.
    await collection.insertOne({ _id: -1, text: "x".repeat(15_000_000) });
    await collection.insertMany(Array.from({ length: 5000 }, (_, i) => ({ _id: i, text: String(i).repeat(200) })));
    console.log("batches", await digest(collection.find().sort({ _id: 1 })));

    const changes = collection.watch([], { maxAwaitTimeMS: 50 });
    await changes.tryNext(); // this opens the stream
    const session = client.startSession();
    session.startTransaction();
    await collection.deleteOne({ _id: 1 }, { session });
    await session.abortTransaction();
    await session.withTransaction(async () => {
      await collection.deleteOne({ _id: 2 }, { session });
      await collection.insertOne({ _id: "new" }, { session });
    });
    for (const change of [await changes.next(), await changes.next()]) {
      console.log("changes", change.operationType, change.documentKey);
    }

    await collection.insertOne({ _id: 1 }).catch((error) => console.log("error", error.code));

    for (let i = 0; i < 200; i++) {
      await collection.updateOne({ _id: 0 }, { $inc: { count: 1 } }, { writeConcern: { w: 0 } });
    }
    console.log("unacknowledged", (await collection.findOne({ _id: 0 })).count);
  },

  async write() {
    await collection.deleteMany({ $where: "sleep(100) || true" }).catch((error) => console.log("failed:", error.message));

    await lines.next();
    // On a busy machine, the timeout can come before the refusal.
    for (let timeout = 500; timeout < 60_000; timeout *= 2) {
      const another = new MongoClient(url, { serverSelectionTimeoutMS: timeout });
      await another.connect().catch((error) => console.log("refused:", error.message));
    }
  },

  async idle() {
    const changes = collection.watch([], { maxAwaitTimeMS: 300 });
    await changes.tryNext();
    console.log("connected");
    await changes.next();
  },
};

await modes[mode]();
process.exit(0);
