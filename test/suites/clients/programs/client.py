# SPDX-License-Identifier: Apache-2.0
#
# Uses psycopg2 as an application does. See client.mjs for the arguments and the output.

import sys

import psycopg2

_, _, host, port, cert, key, ca = sys.argv[:7]
conn = psycopg2.connect(host=host, port=port, user="postgres", sslmode="verify-ca", sslcert=cert, sslkey=key, sslrootcert=ca)
conn.autocommit = True
cursor = conn.cursor()


def ask():
    try:
        cursor.execute("select 42")
        return f"answer: {cursor.fetchone()[0]}"
    except psycopg2.Error:  # its text has only the last of libpq's errors
        return "error: " + " ".join(conn.info.error_message.split())


ask()
print("ready", flush=True)
for _ in sys.stdin:
    print(ask(), flush=True)
