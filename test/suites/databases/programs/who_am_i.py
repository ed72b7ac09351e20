# SPDX-License-Identifier: Apache-2.0
"""Prints the account that psycopg2 gets with each connection string.

    who_am_i.py DSN...
"""

import sys
from contextlib import closing

import psycopg2

for dsn in sys.argv[1:]:
    try:
        with closing(psycopg2.connect(dsn)) as conn:
            cursor = conn.cursor()
            cursor.execute("SELECT current_user")
            print("answer:", cursor.fetchone()[0])
    except psycopg2.Error as error:
        print("answer:", error)
