"""Charges orders with Celery on Redis. Start a worker with `celery -A with_celery worker`."""

import os

import orders
from celery import Celery

app = Celery("with_celery", broker=os.environ["REDIS_URL"])
if orders.IS_FIXED:
    app.conf.task_acks_late = True
    app.conf.broker_transport_options = {"visibility_timeout": 20, "unacked_restore_throttle": 1}


@app.task(name="charge", autoretry_for=(OSError,) if orders.IS_FIXED else (), retry_backoff=True)
def charge(order: int) -> None:
    orders.charge(order)


if __name__ == "__main__":
    orders.place_orders(charge.delay)
