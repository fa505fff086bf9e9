"""Sets a price three times a second, while it holds a lease of 2 s in Redis: `price_setter.py STORE [--fenced]`.

The bug: a write that arrives late replaces the price of the next leader. With --fenced, the store refuses it.
"""

import base64
import contextlib
import json
import os
import random
import re
import ssl
import sys
import time
import urllib.request
import uuid
from pathlib import Path

import redis

IS_FENCED = "--fenced" in sys.argv
TAKE = """
if redis.call('set', 'leader', ARGV[1], 'nx', 'px', 2000) then return redis.call('incr', 'term') end
return redis.call('get', 'leader') == ARGV[1] and redis.call('pexpire', 'leader', 2000) and tonumber(redis.call('get', 'term'))
"""
leases = redis.Redis.from_url(os.environ["REDIS_URL"])


def sql(connection):
    cursor = connection.cursor()
    fence = " where token <= %(token)s" if IS_FENCED else ""
    return lambda price, token: cursor.execute("update prices set amount = %(price)s, token = %(token)s" + fence, {"price": price, "token": token})


def postgres():
    import psycopg2

    connection = psycopg2.connect(os.environ["DATABASE_URL"])
    connection.autocommit = True
    return sql(connection)


def mysql():
    import pymysql

    return sql(pymysql.connect(host=os.environ["MYSQL_HOST"], user="app", database="app", autocommit=True))


def on_redis():
    fence = "if redis.call('get', 'term') ~= ARGV[2] then return end " if IS_FENCED else ""
    return lambda price, token: leases.eval(fence + "redis.call('set', 'price', ARGV[1])", 0, price, token)


def etcd():
    def encoded(text):
        return base64.b64encode(text.encode()).decode()

    def write(price, token):
        puts = [{"request_put": {"key": encoded(key), "value": encoded(value)}} for key, value in (("price", str(price)), ("token", f"{token:09}"))]
        is_older = {"key": encoded("token"), "target": "VALUE", "result": "LESS", "value": encoded(f"{token + 1:09}")}
        request = json.dumps({"compare": [is_older] if IS_FENCED else [], "success": puts}).encode()
        urllib.request.urlopen(os.environ["ETCD_ENDPOINTS"].split(",")[0] + "/v3/kv/txn", request).read()

    return write


def zookeeper():
    from kazoo.client import KazooClient

    client = KazooClient(os.environ["ZOOKEEPER_HOSTS"], timeout=40)
    client.start()
    client.ensure_path("/price")

    def write(price, token):
        value, stat = client.get("/price")
        if not IS_FENCED or int(json.loads(value or "{}").get("token", 0)) <= token:
            client.set("/price", json.dumps({"amount": price, "token": token}).encode(), stat.version if IS_FENCED else -1)

    return write


def files():
    def write(price, token):
        # A reader takes the file with the highest token.
        draft = Path(f"draft-{me}")
        draft.write_text(str(price))
        draft.rename(f"price.{token}" if IS_FENCED else "price")

    return write


def kubernetes():
    server = re.search(r"https://[\d.:]+", Path(os.environ["KUBECONFIG"]).read_text())[0]
    secret = Path(os.environ["KUBECONFIG"]).with_name("token").read_text()

    def ask(method, path, data=None, version=None):
        body = {"metadata": {"name": "price", "resourceVersion": version}, "data": data}
        headers = {"Authorization": f"Bearer {secret}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{server}/api/v1/namespaces/default/configmaps{path}", data and json.dumps(body).encode(), headers, method=method)
        return json.load(urllib.request.urlopen(request, context=ssl._create_unverified_context()))

    def write(price, token):
        current = ask("GET", "/price")
        if not IS_FENCED or int(current["data"]["token"]) <= token:
            ask("PUT", "/price", {"amount": f"{price:06}", "token": str(token)}, current["metadata"]["resourceVersion"] if IS_FENCED else None)

    with contextlib.suppress(urllib.error.HTTPError):
        ask("POST", "", {"token": "0"})
    return write


STORES = {"postgres": postgres, "mysql": mysql, "redis": on_redis, "etcd": etcd, "zookeeper": zookeeper, "files": files, "kubernetes": kubernetes}
me, write = uuid.uuid4().hex, None
while True:
    time.sleep(0.3)
    try:
        write = write or STORES[sys.argv[1]]()
        if token := leases.eval(TAKE, 0, me):
            write(random.randrange(10**6), token)
    except Exception as error:  # noqa: BLE001 - each driver has its own errors
        print(repr(error))
        write = None
