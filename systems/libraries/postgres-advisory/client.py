from typing import Any

import psycopg2
import schism


class Client:
    """Advisory locks have no fencing token. The statement that takes the lock draws one from a sequence."""

    def __init__(self, nodes: dict[str, str]) -> None:
        self._server = "postgresql://postgres@" + nodes["n1"]
        self._session: Any = None
        self._may_hold = False

    def _select(self, expression: str, *values: str) -> Any:
        if not self._session or self._session.closed:
            raise schism.Fail("not-held")
        with self._session.cursor() as cursor:
            cursor.execute(f"select {expression}", values)
            return cursor.fetchone()[0]

    def acquire(self, op: schism.Op) -> object:
        if self._may_hold:
            self._session.close()  # advisory locks are reentrant
        if not self._session or self._session.closed:
            options = f"-c idle_session_timeout={op.value['ttl_ms']}"
            try:
                self._session = psycopg2.connect(self._server, options=options, connect_timeout=2)
            except psycopg2.OperationalError as error:
                raise schism.Fail(f"unreachable: {error}")
            self._session.autocommit = True
        token = self._select("case when pg_try_advisory_lock(hashtext(%s)) then nextval('tokens') end", op.key)
        self._may_hold = token is not None
        if token is None:
            raise schism.Fail("held")
        return {"token": token}

    def renew(self, op: schism.Op) -> None:
        self._select("1")

    def release(self, op: schism.Op) -> None:
        if not self._select("pg_advisory_unlock(hashtext(%s))", op.key):
            raise schism.Fail("not-held")
        self._may_hold = False


schism.serve(Client)
