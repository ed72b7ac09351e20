# SPDX-License-Identifier: Apache-2.0
"""Logs in with MariaDB's C library, changes to each further account, and prints who it then is.

    change_user.py PORT KEY_DIRECTORY USER:PASSWORD...
"""

import os
import sys
from ctypes import CDLL, POINTER, c_char_p, c_ulong, c_void_p


class Handle(c_void_p):
    """A pointer that ctypes does not turn into an int."""


lib = CDLL("libmariadb.so.3")
lib.mysql_init.restype = lib.mysql_real_connect.restype = lib.mysql_store_result.restype = Handle
lib.mysql_fetch_row.restype = POINTER(c_char_p)
port, keys, first, *others = map(os.fsencode, sys.argv[1:])
conn = lib.mysql_init(None)
if keys:
    lib.mysql_ssl_set(conn, *(os.path.join(keys, name) for name in (b"key.pem", b"cert.pem", b"ca.pem")), None, None)
if not lib.mysql_real_connect(conn, b"127.0.0.1", *first.split(b":"), None, int(port), None, c_ulong(0)):
    sys.exit(f"login: error {lib.mysql_errno(conn)}")
for account in others:
    if lib.mysql_change_user(conn, *account.split(b":"), b"shop") or lib.mysql_query(conn, b"SELECT current_user()"):
        print("error", lib.mysql_errno(conn))
    else:
        print(lib.mysql_fetch_row(lib.mysql_store_result(conn))[0].decode())
