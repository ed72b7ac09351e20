# SPDX-License-Identifier: Apache-2.0
"""Clients whose traffic is recorded, with their libraries' default settings: clients.py FUNCTION [ARGUMENT...]

They connect to $PORT. Those that write do so once for each line of their input.
"""

import ctypes
import os
import socket
import ssl
import sys

PORT = int(os.environ["PORT"])


def tls():
    return ssl.create_default_context(cafile=os.environ["CA"])


def grpc_watch():
    import grpc

    watch = grpc.insecure_channel(f"127.0.0.1:{PORT}").stream_stream("/etcdserverpb.Watch/Watch")
    for _ in watch(iter([b"\n\x06\n\x04rare"])):
        pass


def grpc_get():
    import grpc

    get = grpc.insecure_channel(f"127.0.0.1:{PORT}").unary_unary("/etcdserverpb.KV/Range")
    for _ in sys.stdin:
        get(b"\n\x04rare")


def grpc_put():
    import grpc

    put = grpc.insecure_channel(f"127.0.0.1:{PORT}").unary_unary("/etcdserverpb.KV/Put")
    for _ in sys.stdin:
        put(b"\n\x06bursts")


def mqtt_answer():
    from paho.mqtt.client import Client

    client = Client()
    client.on_message = lambda *_: client.publish("answers", "done")
    client.connect("127.0.0.1", PORT)
    client.subscribe("rare", qos=1)
    client.loop_forever()


def amqp_consume(*options):
    import pika

    secure = pika.SSLOptions(tls()) if "tls" in options else None
    channel = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", PORT, ssl_options=secure)).channel()
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, "amq.direct", "rare")

    for delivery, _, _ in channel.consume(queue):
        if "answer" in options:
            channel.basic_publish("amq.direct", "answers", "done")
        channel.basic_ack(delivery.delivery_tag)


def nats(function, *arguments):
    status = getattr(ctypes.CDLL("libnats.so"), function)(*arguments)
    assert status == 0, f"{function}: status {status}"


def nats_new(function, *arguments):
    result = ctypes.c_void_p()
    nats(function, ctypes.byref(result), *arguments)
    return result


def nats_connect():
    return nats_new("natsConnection_ConnectTo", b"nats://127.0.0.1:%d" % PORT)


def nats_messages(subscription):
    while True:
        yield nats_new("natsSubscription_NextMsg", subscription, ctypes.c_int64(3_600_000))


def nats_publish(subject):
    connection = nats_connect()
    for line in sys.stdin:
        nats("natsConnection_PublishString", connection, subject.encode(), line.encode())


def nats_subscribe(*options):
    connection = nats_connect()
    for _ in nats_messages(nats_new("natsConnection_SubscribeSync", connection, b"rare")):
        if "answer" in options:
            nats("natsConnection_PublishString", connection, b"answers", b"the door is open")


def nats_jetstream():
    connection = nats_connect()
    stream = b'{"name": "doors", "subjects": ["rare"]}'
    nats_new("natsConnection_RequestString", connection, b"$JS.API.STREAM.CREATE.doors", stream, ctypes.c_int64(60_000))

    jetstream = nats_new("natsConnection_JetStream", connection, None)
    for message in nats_messages(nats_new("js_SubscribeSync", jetstream, b"rare", None, None, None)):
        nats("natsMsg_Ack", message, None)


def mongo_database():
    import pymongo

    return pymongo.MongoClient("127.0.0.1", PORT, directConnection=True).test


def mongo_initiate():
    members = [{"_id": 0, "host": f"127.0.0.1:{PORT}"}]
    mongo_database().client.admin.command("replSetInitiate", {"_id": "one", "members": members})


def mongo_insert(name):
    collection = mongo_database()[name]
    for line in sys.stdin:
        collection.insert_one({"door": line})


def mongo_watch():
    for _ in mongo_database().rare.watch():
        pass


def script(job, request, *options):
    """Logs in at the slow server, and sends the same request as soon as the last answer is complete."""
    connection = socket.create_connection(("127.0.0.1", PORT))
    if "tls" in options:
        connection = tls().wrap_socket(connection, server_hostname="127.0.0.1")

    connection.sendall(f"{job} user=alice password=correct-horse-battery-staple\n".encode())
    for line in connection.makefile():
        if line == "ready\n":
            connection.sendall(request.encode() + b"\n")


globals()[sys.argv[1]](*sys.argv[2:])
