"""Charges orders with Taskiq on a Redis stream. Start a worker with `taskiq worker with_taskiq:broker`."""

import asyncio
import os

import orders
from taskiq_redis import RedisStreamBroker

settings = {"idle_timeout": 20_000} if orders.IS_FIXED else {}
broker = RedisStreamBroker(os.environ["REDIS_URL"], **settings)


@broker.task(task_name="charge")
def charge(order: int) -> None:
    orders.charge(order)


if __name__ == "__main__":
    with asyncio.Runner() as runner:
        runner.run(broker.startup())
        orders.place_orders(lambda order: runner.run(charge.kiq(order)))
