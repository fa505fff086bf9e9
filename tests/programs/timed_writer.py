"""Writes to a store 200 times a second, and prints the median latency of each 50 writes: `timed_writer.py STORE`."""

import base64
import http.client
import itertools
import json
import os
import statistics
import sys
import time

INTERVAL_S = 1 / 200


def sql(connection):
    cursor = connection.cursor()
    return lambda name: cursor.execute("insert into items (name) values (%s)", [name])


def postgres():
    import psycopg2

    connection = psycopg2.connect(os.environ["DATABASE_URL"])
    connection.autocommit = True
    return sql(connection)


def mysql():
    import pymysql

    return sql(pymysql.connect(host=os.environ["MYSQL_HOST"], user="app", database="app", autocommit=True))


def on_redis():
    import redis

    store = redis.Redis.from_url(os.environ["REDIS_URL"])
    return lambda name: store.set(name, "done")


def etcd():
    connection = http.client.HTTPConnection(os.environ["SCHISM_ENDPOINTS"].split(",")[0])

    def write(name):
        connection.request("POST", "/v3/kv/put", json.dumps({"key": base64.b64encode(name.encode()).decode()}))
        connection.getresponse().read()

    return write


write = {"postgres": postgres, "mysql": mysql, "redis": on_redis, "etcd": etcd}[sys.argv[1]]()
latencies = []
for number in itertools.count():
    began = time.perf_counter()
    write(f"item:{number}")
    latencies.append(time.perf_counter() - began)
    time.sleep(max(0, INTERVAL_S - latencies[-1]))
    if len(latencies) == 50:
        print(f"median {statistics.median(latencies) * 1e6:.0f}")
        latencies.clear()
