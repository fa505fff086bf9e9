"""Charges orders with RQ. Start a worker with `rq worker --config orders --url $REDIS_URL`.

`--config` imports the job's module once, which RQ would otherwise do in the process that it forks for each job.
"""

import os

import orders
from redis import Redis
from rq import Queue, Retry

if __name__ == "__main__":
    queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))
    retry = Retry(max=3) if orders.IS_FIXED else None
    orders.place_orders(lambda order: queue.enqueue(orders.charge, order, retry=retry))
