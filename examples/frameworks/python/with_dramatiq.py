"""Charges orders with Dramatiq on Redis. Start a worker with `dramatiq with_dramatiq`."""

import os

import dramatiq
import orders
from dramatiq.brokers.redis import RedisBroker

settings = {"heartbeat_timeout": 20_000, "maintenance_chance": 100_000} if orders.IS_FIXED else {}
dramatiq.set_broker(RedisBroker(url=os.environ["REDIS_URL"], **settings))


@dramatiq.actor
def charge(order: int) -> None:
    orders.charge(order)


if __name__ == "__main__":
    orders.place_orders(charge.send)
