# SPDX-License-Identifier: Apache-2.0
"""Uses MongoDB through PyMongo. It reads a URL from its input, so that a test can start it before the session.

    mongo_client.py results|write|idle COLLECTION
"""

import hashlib
import sys
import time

import bson
import pymongo


def digest(documents):
    return hashlib.sha256(b"".join(map(bson.encode, documents))).hexdigest()


def results():
    collection.drop()

    # One document of 15 MB, and enough small ones for several batches in each direction.
    collection.insert_one({"_id": -1, "text": "x" * 15_000_000})
    collection.insert_many({"_id": i, "text": str(i) * 200} for i in range(5000))
    print("batches", digest(collection.find().sort("_id")))

    with collection.watch([{"$project": {"operationType": 1, "documentKey": 1}}]) as changes:
        with client.start_session() as session:
            session.start_transaction()
            collection.delete_one({"_id": 1}, session=session)
            session.abort_transaction()
            with session.start_transaction():
                collection.delete_one({"_id": 2}, session=session)
                collection.insert_one({"_id": "new"}, session=session)
        print("changes", [(c["operationType"], c["documentKey"]) for c in (next(changes), next(changes))])

    try:
        collection.insert_one({"_id": 1})
    except pymongo.errors.DuplicateKeyError as error:
        print("error", error.code)

    unacknowledged = collection.with_options(write_concern=pymongo.WriteConcern(w=0))
    for _ in range(200):
        unacknowledged.update_one({"_id": 0}, {"$inc": {"count": 1}})
    print("unacknowledged", collection.find_one({"_id": 0})["count"])


def write():
    try:
        collection.delete_many({"$where": "sleep(100) || true"})
    except pymongo.errors.OperationFailure as error:
        print("failed:", error, flush=True)

    sys.stdin.readline()
    another = pymongo.MongoClient(url, serverSelectionTimeoutMS=500)
    for _ in range(120):  # on a busy machine, the timeout can come before the refusal
        try:
            another.admin.command("ping")
        except pymongo.errors.PyMongoError as error:
            print("refused:", error, flush=True)


def idle():
    collection.find_one()
    print("connected", flush=True)
    while True:
        client.admin.command("ping")
        time.sleep(0.5)


print("started", flush=True)
url = sys.stdin.readline().strip()
client = pymongo.MongoClient(url, compressors="zlib", maxPoolSize=1, heartbeatFrequencyMS=500)
collection = client.shop[sys.argv[2]]
{"results": results, "write": write, "idle": idle}[sys.argv[1]]()
