import uuid

import psycopg2
import schism

# The token grows with each grant, so a row is never deleted. Only the server's clock counts.
ACQUIRE = """
    insert into leases values (%(name)s, %(me)s, 1, now() + %(ttl_ms)s * interval '1 ms')
    on conflict (name) do update set owner = excluded.owner, token = leases.token + 1, expires = excluded.expires
    where leases.expires <= now() returning token"""
RENEW = """
    update leases set expires = now() + %(ttl_ms)s * interval '1 ms'
    where name = %(name)s and owner = %(me)s and expires > now() returning token"""


class Client:
    def __init__(self, nodes):
        self._server, self._open = "postgresql://postgres@" + nodes["n1"], None
        self._nodes = nodes
        self._owners = {}

    def _ask(self, op, statement, refused):
        """libpq sends a statement once, and does not connect again by itself."""
        if self._open is None or self._open.closed:
            try:
                # Without these, TCP's backoff blocks the client long after a partition has healed.
                seconds = max(round(op.timeout), 2)
                self._open = psycopg2.connect(self._server, connect_timeout=seconds, tcp_user_timeout=seconds * 1000)
            except psycopg2.OperationalError as error:
                raise schism.Fail(f"unreachable: {error}")
            self._open.autocommit = True
        cursor = self._open.cursor()
        cursor.execute(statement, {"name": op.key, "me": self._owners.get(op.key), "ttl_ms": 0, **(op.value or {})})
        if cursor.rowcount == 0:
            raise schism.Fail(refused)
        return {"token": cursor.fetchone()[0]}

    def acquire(self, op):
        self._owners[op.key] = str(uuid.uuid4())  # a delayed release of an earlier lease must not end this one
        return self._ask(op, ACQUIRE, "held")

    def renew(self, op):
        self._ask(op, RENEW, "not-held")

    release = renew  # a release names no TTL: the lease ends now

    def status(self, op):
        # The request stays on its node, so that its packets do not count as the system's.
        psycopg2.connect("postgresql://postgres@" + self._nodes[op.node or "n1"]).close()
        return {"leader": "n1"}  # the only server that is used


schism.serve(Client, release="checks-owner")
