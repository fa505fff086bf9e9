"""The bug: every 3 s it checks its lease, prepares the next statement, and stores it without another check.

With --fixed, the store refuses a statement that it has.
"""

import os
import sys
import threading
import time
import uuid

import redis

LEASE_S = 4
HOLD = """local owner = redis.call('get', 'lease') if owner and owner ~= ARGV[1] then return 0 end
redis.call('set', 'lease', ARGV[1], 'ex', ARGV[2]) return 1"""
deadline = 0.0


def keep_lease():
    global deadline
    client, me = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=1), str(uuid.uuid4())
    while True:
        sent = time.monotonic()
        try:
            if client.eval(HOLD, 0, me, LEASE_S):
                deadline = sent + LEASE_S
        except redis.RedisError as error:
            print(error)
        time.sleep(1)


threading.Thread(target=keep_lease, daemon=True).start()
# The store takes no lock. A copy that froze while it held one, as SQLite's, would stop its successor too.
os.makedirs("statements", exist_ok=True)
while True:
    time.sleep(3)
    if time.monotonic() < deadline:
        number = len(os.listdir("statements")) + 1
        time.sleep(0.1)
        try:
            open(f"statements/{number}", "x" if "--fixed" in sys.argv else "w").close()
        except FileExistsError:
            continue
        print(f"mailed statement {number}")
