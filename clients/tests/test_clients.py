"""What the shipped and example clients make of their servers' responses."""

import base64
import importlib.util
import json
import os
import shutil
import signal
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from support import HANG_S, ROOT, SCHISM, TTL, Case, Program, Reply, Routes

ZOOKEEPER = "/usr/share/java/zookeeper.jar"


def certificates(case: Case) -> tuple[str, ssl.SSLContext]:
    """One self-signed certificate as authority, server and client."""
    if not shutil.which("openssl"):
        case.skipTest("needs openssl")
    directory = case.directory()
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
        " -addext subjectAltName=IP:127.0.0.1 -keyout client.key -out client.crt"
    )
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
    shutil.copy(directory / "client.crt", directory / "ca.crt")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "client.crt", directory / "client.key")
    return str(directory), tls


@unittest.skipUnless(importlib.util.find_spec("redis"), "needs redis-py")
class Redis(Case):
    def setUp(self) -> None:
        self.commands: list[bytes] = []
        commands = self.commands

        class DropsWrites(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                for count in self.rfile:
                    lines = [self.rfile.readline().strip() for _ in range(2 * int(count[1:]))]
                    commands.append(lines[1])
                    if lines[1] == b"SET":
                        return
                    self.wfile.write(b"+OK\r\n")

        self.handler = DropsWrites

    def assert_sent_once(self, client: Program) -> None:
        """Only redis-py 6 and later retry by default."""
        self.assertEqual(client.ask("acquire", TTL), ("info", "unknown"))
        self.assertEqual(self.commands.count(b"SET"), 1)

    def test_a_command_is_sent_once(self) -> None:
        self.assert_sent_once(self.shipped("systems/redis", self.serve(self.handler)))

    def test_a_command_is_sent_once_over_tls(self) -> None:
        directory, tls = certificates(self)
        self.assert_sent_once(self.shipped("examples/redis-tls", self.serve(self.handler, tls), directory))

    def test_the_password_is_sent_first(self) -> None:
        for folder, arguments in [("systems/redis", []), ("systems/redis-cluster", ["0"])]:
            self.commands.clear()
            with mock.patch.dict(os.environ, REDIS_PASSWORD="password"):
                command = [sys.executable, str(ROOT / folder / "client.py"), *arguments]
                self.start(command, self.serve(self.handler), "register").ask("write", 1)
            self.assertEqual(self.commands[0], b"AUTH")

    def test_an_unused_server_does_not_claim_to_lead(self) -> None:
        client = self.shipped("systems/redis", self.serve(self.handler))
        self.assertEqual(client.ask("status", node="n2"), ("ok", {"leader": "n1"}))


@unittest.skipUnless(importlib.util.find_spec("redis"), "needs redis-py")
class RedisSentinel(Case):
    def client(self, *delays_s: float) -> Program:
        """Each sentinel answers after its delay. Their port is fixed, so each has a loopback address of its own."""
        self.asked: list[int] = []
        asked = self.asked
        hosts = [f"127.{10 + index}.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}" for index in range(len(delays_s))]

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                for count in self.rfile:
                    lines = [self.rfile.readline().strip() for _ in range(2 * int(count[1:]))]
                    if lines[1] != b"SENTINEL":
                        self.wfile.write(b"+OK\r\n")
                        continue
                    asked.append(index := hosts.index(self.connection.getsockname()[0]))
                    time.sleep(delays_s[index])
                    words = f"name it ip 127.0.0.1 port {port} flags master num-other-sentinels 1".split()
                    listed = "*1\r\n" if lines[3] == b"MASTERS" else ""
                    self.wfile.write(f"{listed}*{len(words)}\r\n".encode() + b"".join(f"+{it}\r\n".encode() for it in words))

        port = self.serve(Handler).split(":")[1]
        with mock.patch.object(socketserver.ThreadingTCPServer, "allow_reuse_address", True):
            for host in hosts:
                self.serve(Handler, address=(host, 26379))
        nodes = [{"id": f"n{index + 1}", "addr": f"{host}:{port}"} for index, host in enumerate(hosts)]
        return self.start([sys.executable, str(ROOT / "systems/redis-sentinel/client.py"), "0"], nodes=nodes)

    def test_a_silent_sentinel_is_passed_over_unless_the_request_names_it(self) -> None:
        client = self.client(HANG_S, 0)
        self.assertEqual(client.ask("acquire", TTL), ("ok", None))
        self.asked.clear()
        self.assertEqual(client.ask("acquire", TTL), ("ok", None))
        self.assertEqual(self.asked[0], 1)
        self.assertNotEqual(client.ask("acquire", TTL, timeout_ms=600, node="n1")[0], "ok")

    def test_slow_sentinels_are_not_given_up(self) -> None:
        self.assertEqual(self.client(0.5, 0.5).ask("acquire", TTL), ("ok", None))


class Etcd(Case):
    def setUp(self) -> None:
        lease = {"ID": "1", "TTL": "600"}
        self.routes: Routes = {
            "/v3/auth/authenticate": (200, {"token": "t"}),
            "/v3/lease/grant": (200, lease),
            "/v3/lease/keepalive": (200, {"result": lease}),
            "/v3/kv/txn": (200, {"header": {"revision": "5"}, "succeeded": True}),
        }

    def assert_understands(self, client: Program) -> None:
        self.assertEqual(client.ask("acquire", TTL), ("ok", {"token": 5, "ttl_ms": 600_000}))
        self.assertEqual(client.ask("renew", TTL), ("ok", {"ttl_ms": 600_000}))
        timed_out = 503, {"code": 14, "message": "etcdserver: request timed out"}
        self.routes["/v3/lease/revoke"] = self.routes["/v3/kv/txn"] = timed_out
        self.assertEqual(client.ask("release"), ("info", "unknown"))
        self.routes["/v3/lease/revoke"] = 404, {"code": 5, "message": "etcdserver: requested lease not found"}
        self.assertEqual(client.ask("release"), ("fail", "not-held"))
        self.assertEqual(client.ask("acquire", TTL), ("info", "unknown"))

    def test_the_built_in_client_understands_a_current_gateway(self) -> None:
        self.assert_understands(self.start([SCHISM, "client", "etcd"], self.serve_http(self.routes)))

    def test_a_refused_acquire_leaves_no_lease(self) -> None:
        self.routes["/v3/kv/txn"] = 200, {"header": {"revision": "5"}}
        self.routes["/v3/lease/revoke"] = 200, {}
        requests: dict[str, bytes] = {}
        client = self.start([SCHISM, "client", "etcd"], self.serve_http(self.routes, requests.__setitem__))
        self.assertEqual(client.ask("acquire", TTL), ("fail", "held"))
        self.assertEqual(json.loads(requests["/v3/lease/revoke"]), {"ID": "1"})

    def test_the_example_understands_a_current_gateway(self) -> None:
        directory, tls = certificates(self)
        self.assert_understands(self.shipped("examples/etcd-tls", self.serve_http(self.routes, tls=tls), directory))


class Consul(Case):
    def setUp(self) -> None:
        self.routes: Routes = {
            "/v1/session/create": (200, {"ID": "s"}),
            "/v1/session/renew/s": (200, [{}]),
            "/v1/kv/lock/L?acquire=s": (200, True),
            "/v1/kv/lock/L?release=s": (200, False),
            "/v1/kv/lock/L?consistent": (200, [{"LockIndex": 4, "Session": "s"}]),
        }
        self.requests: dict[str, bytes] = {}
        addr = self.serve_http(self.routes, self.requests.__setitem__)
        self.client = self.shipped("systems/consul", addr, "15s", "10000")

    def test_a_session_depends_only_on_its_ttl(self) -> None:
        self.assertEqual(self.client.ask("acquire", TTL), ("ok", {"token": 4, "ttl_ms": 10_000}))
        session = json.loads(self.requests["/v1/session/create"])
        self.assertEqual(session, {"TTL": "10000ms", "LockDelay": "15s", "NodeChecks": []})
        self.assertEqual(self.client.ask("renew", TTL), ("ok", {"ttl_ms": 10_000}))

    def test_the_token_of_a_successor_is_not_taken(self) -> None:
        self.routes["/v1/kv/lock/L?consistent"] = 200, [{"LockIndex": 5, "Session": "successor"}]
        self.assertEqual(self.client.ask("acquire", TTL), ("info", "unknown"))

    def test_an_expired_lock_is_not_released(self) -> None:
        self.assertEqual(self.client.ask("acquire", TTL)[0], "ok")
        self.assertEqual(self.client.ask("release"), ("fail", "not-held"))


class ConsulRecipes(Case):
    def client(self, workload: str, routes: Routes, *commits: tuple[int, Any]) -> Program:
        """Each transaction gets the next of `commits`."""
        replies = list(commits)

        def on_request(path: str, _body: bytes) -> None:
            if path.startswith("/v1/txn"):
                routes[path] = replies.pop(0)

        argv = [sys.executable, str(ROOT / "systems/consul/client.py")]
        return self.start(argv, self.serve_http(routes, on_request), workload)

    def test_only_an_error_in_the_commit_is_indefinite(self) -> None:
        empty, lost, conflict = (200, {"Results": None}), (500, "leadership lost"), (409, {})
        client = self.client("append", {}, lost, empty, conflict, empty, lost)
        for expected in ("fail", "unavailable"), ("fail", "mismatch"), ("info", "unknown"):
            self.assertEqual(client.ask("txn", [["append", 1, 2]]), expected)

    def test_a_message_is_delivered_unless_another_consumer_deleted_it(self) -> None:
        client = self.client("queue", {"/v1/kv/queue/?keys&consistent": (200, ["queue/7/"])}, (409, {}), (500, ""))
        self.assertEqual(client.ask("dequeue"), ("fail", "no-message"))
        self.assertEqual(client.ask("dequeue"), ("ok", 7))


class NatsWatch(Case):
    def poll(self, deliveries: list[tuple[int, int]]) -> Reply:
        """Watches from revision 2. A delivery has its sequence numbers in the stream and in the consumer."""
        subscribers: dict[str, Any] = {}
        subscribed = threading.Condition()

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                for line in self.rfile:
                    if line.startswith(b"SUB"):
                        inbox = line.split()[1].decode()
                        with subscribed:
                            subscribers[inbox] = self.wfile
                            subscribed.notify_all()
                    elif line.startswith(b"{"):
                        self.deliver(json.loads(line)["config"]["deliver_subject"])
                        self.wfile.write(f"MSG {inbox} 1 2\r\n{{}}\r\n".encode())

            def deliver(self, subject: str) -> None:
                with subscribed:
                    subscribed.wait_for(lambda: subject in subscribers, HANG_S)
                for revision, number in deliveries:
                    message = f'MSG {subject} 1 $JS.ACK.watch.c.1.{revision}.{number}.9.0 7\r\n["k",1]\r\n'
                    subscribers[subject].write(message.encode())

        client = self.start([sys.executable, str(ROOT / "systems/nats/client.py")], self.serve(Handler), "watch")
        self.assertEqual(client.ask("watch", {"from": 2}), ("ok", None))
        while (reply := client.ask("poll")) == ("fail", "empty"):
            pass
        kind, messages = reply
        return kind, [message["events"][0]["revision"] for message in messages] if kind == "ok" else messages

    def test_a_lost_delivery_ends_the_watch(self) -> None:
        self.assertEqual(self.poll([(3, 2)]), ("fail", "no-watch"))

    def test_a_revision_that_the_server_skips_is_left_to_the_checker(self) -> None:
        self.assertEqual(self.poll([(1, 1), (4, 2)]), ("ok", [4]))


class HashicorpVault(Case):
    def setUp(self) -> None:
        self.routes: Routes = {}
        self.requests: list[bytes] = []
        self.addr = self.serve_http(self.routes, lambda _path, body: self.requests.append(body))

    def test_only_a_missing_key_reads_as_null(self) -> None:
        client = self.shipped("systems/hashicorp-vault", self.addr)
        self.routes["/v1/kv/data/L"] = 404, {"errors": []}
        self.assertEqual(client.ask("read"), ("ok", None))
        self.assertEqual(client.ask("write", 1), ("info", "unknown"))
        self.routes["/v1/kv/data/L"] = 404, {"errors": ["no handler for route"]}
        self.assertEqual(client.ask("read"), ("fail", "unavailable"))

    def test_a_redirected_write_is_indefinite(self) -> None:
        self.routes["/v1/kv/data/L"] = 307, {}
        self.assertEqual(self.shipped("systems/hashicorp-vault", self.addr).ask("write", 1), ("info", "unknown"))

    def test_check_and_set_sends_the_version_that_was_read(self) -> None:
        self.routes["/v1/kv/data/L"] = 200, {"data": {"data": {"v": 1}, "metadata": {"version": 8}}}
        for args, options in ([], {}), (["--check-and-set"], {"cas": 8}):
            client = self.shipped("systems/hashicorp-vault", self.addr, *args)
            self.assertEqual(client.ask("cas", [5, 2]), ("fail", "mismatch"))
            self.assertEqual(client.ask("cas", [1, 2]), ("ok", [1, 2]))
            self.assertEqual(json.loads(self.requests[-1]), {"data": {"v": 2}, "options": options})


@unittest.skipUnless(shutil.which("openssl"), "needs openssl")
class Certificates(Case):
    def test_they_pass_the_strict_verification_of_python_3_13(self) -> None:
        directory = self.directory()
        subprocess.run([ROOT / "examples/certificates.sh", directory], check=True, capture_output=True)
        command = "openssl verify -x509_strict -CAfile ca.crt server.crt client.crt"
        verified = subprocess.run(command.split(), cwd=directory, capture_output=True, check=False)
        self.assertEqual(verified.returncode, 0, verified.stderr)


class OwnHolder(Case):
    def test_an_expired_session_is_not_held(self) -> None:
        routes: Routes = {
            "/session/open": (200, {"session": 1}),
            "/lock/acquire": (200, {"token": 2}),
            "/session/renew": (409, {"error": "no-session", "definite": True}),
        }
        client = self.shipped("examples/own-holder", self.serve_http(routes))
        self.assertEqual(client.ask("acquire", TTL)[0], "ok")
        self.assertEqual(client.ask("renew", TTL), ("fail", "not-held"))


class Nats(Case):
    def setUp(self) -> None:
        self.answers: dict[str, Any] = {
            "$JS.API.STREAM.CREATE.KV_lock": {"error": {"description": "stream name already in use"}},
            "$JS.API.STREAM.INFO.KV_lock": {"config": {"max_age": 5_000_000_000}},
            "$JS.API.STREAM.MSG.DELETE.KV_lock": {"error": {"code": 503}},
            "$KV.lock.L": {"seq": 3},
            "$KV.lock.M": {"seq": 4},
        }
        answers = self.answers
        stored: dict[str, str] = {}

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                request = next(line for line in self.rfile if line.startswith(b"HPUB"))
                _, subject, inbox, head, size = request.decode().split()
                body = self.rfile.read(int(size) + 2)[int(head) :]
                stored[subject] = base64.b64encode(body).decode()
                if subject == "$JS.API.STREAM.MSG.GET.KV_lock":
                    answers[subject] = {"message": {"seq": 3, "data": stored[json.loads(body)["last_by_subj"]]}}
                answer = json.dumps(answers[subject])
                self.wfile.write(f"MSG {inbox} 1 {len(answer)}\r\n{answer}\r\n".encode())

        self.client = self.shipped("systems/nats", self.serve(Handler))
        self.assertEqual(self.client.ask("acquire", TTL), ("ok", {"token": 3, "ttl_ms": 5000}))

    def test_a_release_needs_a_confirmation(self) -> None:
        self.assertEqual(self.client.ask("release"), ("info", "unknown"))
        self.answers["$JS.API.STREAM.MSG.DELETE.KV_lock"] = {"success": True}
        self.assertEqual(self.client.ask("release"), ("ok", None))

    def test_a_thread_holds_several_locks(self) -> None:
        self.assertEqual(self.client.ask("acquire", TTL, key="M")[0], "ok")
        for key in "LM":
            self.assertEqual(self.client.ask("renew", TTL, key=key), ("ok", {"ttl_ms": 5000}))
        self.assertEqual(self.client.ask("renew", TTL, key="N"), ("fail", "not-held"))

    def test_a_write_in_flight_is_not_a_mismatch(self) -> None:
        self.answers["$KV.lock.L"] = {"error": {"err_code": 10164, "description": "wrong last sequence"}}
        self.assertEqual(self.client.ask("acquire", TTL), ("fail", "unavailable"))

    def test_only_a_mismatch_means_held(self) -> None:
        self.answers["$KV.lock.L"] = {"error": {"description": "wrong last sequence: 3"}}
        self.assertEqual(self.client.ask("acquire", TTL), ("fail", "held"))
        self.server.shutdown()
        self.server.server_close()
        self.assertEqual(self.client.ask("acquire", TTL), ("fail", "unreachable"))


class NatsStatusReplies(Case):
    def client(self, system: str, workload: str, *statuses: int | None, **more: Any) -> Program:
        """Streams and consumers exist. Each other request gets the next of `statuses`, where None is silence."""
        self.subjects: list[str] = []
        subjects = self.subjects
        replies = iter(statuses)

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                for request in (line for line in self.rfile if line.startswith((b"PUB", b"HPUB"))):
                    _, subject, inbox, *_ = request.decode().split()
                    subjects.append(subject)
                    if ".INFO." in subject:
                        self.wfile.write(f"MSG {inbox} 1 2\r\n{{}}\r\n".encode())
                    elif status := next(replies):
                        self.wfile.write(f"HMSG {inbox} 1 16 16\r\nNATS/1.0 {status}\r\n\r\n\r\n".encode())

        argv = [sys.executable, str(ROOT / "systems" / system / "client.py"), "3"]
        return self.start(argv, self.serve(Handler), workload, **more)

    def test_only_no_responders_is_a_definite_failure(self) -> None:
        for system, workload, f in ("nats", "set", "add"), ("nats", "queue", "enqueue"), ("nats-streams", "set", "add"):
            client = self.client(system, workload, 503, 500)
            self.assertEqual(client.ask(f, 1), ("fail", "unavailable"))
            self.assertEqual(client.ask(f, 2), ("info", "unknown"))

    def test_no_responders_for_a_second_copy_is_indefinite(self) -> None:
        client = self.client("nats", "message-log", None, 503, params={"resend": "plain"})
        self.assertEqual(client.ask("send", [["send", 0, 1]], timeout_ms=2000)[0], "info")

    def test_a_consumer_without_a_leader_is_not_an_empty_queue(self) -> None:
        client = self.client("nats", "queue", 404, 503, 409)
        for code in "no-message", "unavailable", "unavailable":
            self.assertEqual(client.ask("dequeue"), ("fail", code))

    def test_sets_with_different_keys_have_different_subjects(self) -> None:
        for system in "nats", "nats-streams":
            client = self.client(system, "set", 503, 503)
            for key in "a", "a b":
                client.ask("add", 1, key=key)
            self.assertEqual(len(set(self.subjects)), 2)


class NatsStreams(Case):
    def client(self, answers: dict[str, Any], deliveries: list[str]) -> Program:
        """Each of `deliveries` is the reply subject of a queued message, whose body is its position."""
        answers["$JS.API.STREAM.INFO.queue"] = {"state": {"last_seq": 2}, "cluster": {"leader": "n1"}}
        consumer = {"delivered": {"stream_seq": 2}, "num_ack_pending": 2, "cluster": {"leader": "n1"}}
        answers["$JS.API.CONSUMER.INFO.queue.workers"] = consumer

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                for request in (line for line in self.rfile if line.startswith(b"HPUB")):
                    _, subject, inbox, *_ = request.decode().split()
                    if ".MSG.NEXT." in subject:
                        for position, reply_to in enumerate(deliveries):
                            self.wfile.write(f"MSG {inbox} 1 {reply_to} 1\r\n{position}\r\n".encode())
                    answer = json.dumps(answers[subject]) if subject in answers else ""
                    self.wfile.write(f"MSG {inbox} 1 {len(answer)}\r\n{answer}\r\n".encode())

        return self.start([sys.executable, str(ROOT / "systems/nats/client.py")], self.serve(Handler), "queue")

    def test_an_acknowledgement_without_a_sequence_is_indefinite(self) -> None:
        for sequence, expected in (1, ("ok", 7)), (0, ("info", "unknown")):
            client = self.client({"queue.jobs": {"seq": sequence, "duplicate": True}}, [])
            self.assertEqual(client.ask("enqueue", 7), expected)

    def test_a_drain_reads_both_forms_of_reply_subject(self) -> None:
        for prefix in "$JS.ACK", "$JS.ACK._.account":
            client = self.client({}, [f"{prefix}.queue.workers.1.{sequence}.{sequence}.99.0" for sequence in (1, 2)])
            self.assertEqual(client.ask("drain"), ("ok", [0, 1]))


@unittest.skipUnless(importlib.util.find_spec("kazoo") and Path(ZOOKEEPER).exists(), "needs ZooKeeper and kazoo")
class ZooKeeper(Case):
    def start_server(self, settings: str = "") -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        directory = self.directory()
        (directory / "zoo.cfg").write_text(
            f"tickTime=500\nmaxSessionTimeout=5000\ndataDir={directory}\nadmin.enableServer=false\n"
            f"clientPort={port}\nclientPortAddress=127.0.0.1\n{settings}"
        )
        module = "org.apache.zookeeper.server.auth.DigestLoginModule"
        (directory / "jaas.conf").write_text(f'Server {{ {module} required user_app="right"; }};')
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        command = ["java", "-Xmx64m", "-XX:TieredStopAtLevel=1", "-cp", ZOOKEEPER, main, "./zoo.cfg"]
        command.insert(1, "-Djava.security.auth.login.config=jaas.conf")
        self.zookeeper = subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(self.zookeeper.wait)
        self.addCleanup(self.zookeeper.kill)
        self.addr = f"127.0.0.1:{port}"

    def access(self, timeout_ms: int = 5000, **variables: str) -> Reply:
        with mock.patch.dict(os.environ, ZOOKEEPER_USER="app", **variables):
            client = self.shipped("systems/zookeeper", self.addr)
        deadline = time.monotonic() + HANG_S
        while client.ask("status", timeout_ms=2000)[0] != "ok":
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)
        return client.ask("check-access", timeout_ms=timeout_ms)

    @unittest.skipUnless(importlib.util.find_spec("puresasl"), "needs pure-sasl")
    def test_sasl_needs_the_right_password(self) -> None:
        provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        self.start_server(f"authProvider.1={provider}\nsessionRequireClientSASLAuth=true\n")
        self.assertEqual(self.access(30_000, ZOOKEEPER_PASSWORD="right"), ("ok", None))
        self.assertEqual(self.access(ZOOKEEPER_PASSWORD="wrong"), ("fail", "unauthorized"))
        self.assertEqual(self.access(), ("fail", "unauthorized"))

    def test_a_digest_acl_needs_the_right_password(self) -> None:
        from kazoo.client import KazooClient
        from kazoo.security import make_digest_acl

        self.start_server()
        owner = KazooClient(self.addr)
        owner.start(HANG_S)
        self.addCleanup(owner.stop)
        owner.set_acls("/", [make_digest_acl("app", "right", all=True)])
        self.assertEqual(self.access(ZOOKEEPER_DIGEST_PASSWORD="right"), ("ok", None))
        self.assertEqual(self.access(ZOOKEEPER_DIGEST_PASSWORD="wrong"), ("fail", "unauthorized"))

    def test_a_server_that_opens_no_session_is_not_blamed_on_the_password(self) -> None:
        class OnlyReportsStatus(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                if self.rfile.read(4) == b"srvr":
                    self.wfile.write(b"Zxid: 0x1\nMode: leader\n")

        self.addr = self.serve(OnlyReportsStatus)
        self.assertEqual(self.access(2000), ("fail", "unavailable"))

    def test_a_candidate_whose_entry_is_gone_reports_no_wake_up(self) -> None:
        from kazoo.client import KazooClient

        self.start_server()
        other = KazooClient(self.addr)
        other.start(HANG_S)
        self.addCleanup(other.stop)
        for own_entry_is_gone, expected in [(False, ("ok", {"token": 1})), (True, ("fail", "no-session"))]:
            key = f"gone-{own_entry_is_gone}"
            candidate = self.start([sys.executable, str(ROOT / "systems/zookeeper/client.py")], self.addr, "herd")
            leader = other.create(f"/{key}/", sequence=True, makepath=True)
            self.assertEqual(candidate.ask("acquire", {"ttl_ms": 5000}, key=key), ("fail", "held"))
            if own_entry_is_gone:
                other.delete(f"/{key}/{max(other.get_children(key))}")
            other.delete(leader)
            self.assertEqual(candidate.ask("wait", {"wait_ms": 10_000}, key=key), expected)

    def test_leases_and_releases_are_those_of_the_server(self) -> None:
        self.start_server()
        first, second = (self.shipped("systems/zookeeper", self.addr) for _ in range(2))

        def acquire(client: Program) -> Any:
            deadline = time.monotonic() + HANG_S
            while (reply := client.ask("acquire", {"ttl_ms": 9000}))[0] == "fail":
                self.assertLess(time.monotonic(), deadline, reply)
                time.sleep(0.2)
            self.assertEqual(reply[1]["ttl_ms"], 5000)
            return reply[1]["token"]

        token = acquire(first)
        self.assertEqual(second.ask("acquire", TTL), ("fail", "held"))
        first.signal(signal.SIGSTOP)
        self.assertGreater(acquire(second), token)
        first.signal(signal.SIGCONT)
        for _ in range(3):  # kazoo notices the expiry, and opens a new session
            self.assertNotEqual(first.ask("renew", TTL)[0], "ok")
        self.assertEqual(first.ask("release"), ("fail", "not-held"))
        self.assertEqual(second.ask("renew", TTL), ("ok", {"ttl_ms": 5000}))
        self.assertEqual(second.ask("release"), ("ok", None))

        acquire(first)
        self.zookeeper.kill()
        self.zookeeper.wait()
        self.assertEqual(first.ask("release", timeout_ms=200)[0], "info")
