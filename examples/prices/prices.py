"""Sets a price in PostgreSQL from a feed. Several copies run, and the one that holds redis-py's Lock does the work.

The bug: the lock may expire between its renewal and the UPDATE, which then replaces a newer price.
With --fenced, PostgreSQL refuses an UPDATE whose fencing token is older than the row's.
"""

import os
import random
import sys
import time

import psycopg2
import redis

IS_FENCED = "--fenced" in sys.argv
UPDATE = "UPDATE prices SET amount = %(amount)s WHERE id = 7"
FENCED_UPDATE = "UPDATE prices SET amount = %(amount)s, token = %(token)s WHERE id = 7 AND token <= %(token)s"


def lead(lock: redis.lock.Lock) -> None:
    database = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=2)
    database.autocommit = True
    cursor = database.cursor()
    cursor.execute("SELECT nextval('tokens')")
    (token,) = cursor.fetchone()
    # The first renewal shows that the lock was still held when the token was drawn.
    while lock.reacquire():
        cursor.execute(FENCED_UPDATE if IS_FENCED else UPDATE, {"amount": random.randrange(100, 1000), "token": token})
        time.sleep(0.3)


def main() -> None:
    locks = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=2)
    while True:
        try:
            with locks.lock("prices", timeout=3) as lock:
                lead(lock)
        except (redis.RedisError, psycopg2.Error) as error:
            print(error)
            time.sleep(0.5)


if __name__ == "__main__":
    main()
