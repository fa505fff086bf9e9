"""The bug: it counts ids in memory, and stores the count when it renews its lease in PostgreSQL.

With --fixed, each id comes from a statement that also checks the lease.
"""

import os
import sys
import time
import uuid

import psycopg2

IS_FIXED = "--fixed" in sys.argv
IDS_PER_RENEWAL = 10
OPTIONS = {"connect_timeout": 2, "tcp_user_timeout": 2000, "keepalives_idle": 1, "keepalives_interval": 1}
OWNED = "where owner = %(me)s and expires > now()"
ACQUIRE = """
insert into leases values ('ids', %(me)s, 0, now() + '4s') on conflict (name) do update
set owner = %(me)s, expires = now() + '4s' where leases.expires < now() returning token"""


def serve():
    connection = psycopg2.connect(os.environ["DATABASE_URL"], **OPTIONS)
    connection.autocommit = True
    cursor = connection.cursor()
    me = str(uuid.uuid4())

    def ask(statement, last=0):
        cursor.execute(statement, {"me": me, "last": last})
        return (cursor.fetchone() or [None])[0]

    while (last := ask(ACQUIRE)) is None:
        time.sleep(0.3)
    print("holding the lease")
    while ask(f"update leases set token = %(last)s, expires = now() + '4s' {OWNED} returning token", last) is not None:
        for _ in range(IDS_PER_RENEWAL):
            last = ask(f"update leases set token = token + 1 {OWNED} returning token") if IS_FIXED else last + 1
            if last is None:
                return
            print(f"id={last}")
            time.sleep(0.1)


while True:
    try:
        serve()
    except psycopg2.Error as error:
        print(error)
        time.sleep(0.3)
