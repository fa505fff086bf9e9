"""A correct leader with a lease of 30 s in Redis, which bills each minute once. One script checks the lease and claims the minute."""

import os
import time
import uuid

import redis

RENEW_AND_CLAIM = """
redis.call('set', 'leader', ARGV[1], 'nx', 'px', 30000)
if redis.call('get', 'leader') ~= ARGV[1] then return 0 end
redis.call('pexpire', 'leader', 30000)
return redis.call('sadd', 'billed', ARGV[2])
"""
POLL_S = 5

store = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=2, socket_connect_timeout=2)
me = uuid.uuid4().hex
while True:
    try:
        minute = int(store.time()[0]) // 60
        if store.eval(RENEW_AND_CLAIM, 0, me, minute):
            print("billed minute", minute)
    except redis.RedisError as error:
        print(error)
    time.sleep(POLL_S - time.time() % POLL_S)
