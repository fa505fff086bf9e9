"""The other built-in systems that attach. Each keeps the data that it had."""

import os

from harness import REGISTER, kubectl

STATE = os.environ["STATE"]


def test_etcd_with_client_certificates(install):
    files = f"--from-file={STATE}/ca.crt --from-file=server.crt={STATE}/admin.crt --from-file=server.key={STATE}/admin.key"
    etcd = install("etcd", "tls=true", prepare=lambda namespace: kubectl(f"-n {namespace} create secret generic tls {files}"))
    identity = f"tls-cert = 'cat {STATE}/tester.crt'\ntls-key = 'cat {STATE}/tester.key'"
    etcd.describe(f"[secrets]\ntls-ca = 'cat {STATE}/ca.crt'\n{identity}")
    assert "1/1 fault" in etcd.run(0, *REGISTER, "--fault=cut:leader")


def test_zookeeper(install):
    zookeeper = install("zookeeper")
    client = "java -cp /usr/share/java/zookeeper.jar:/usr/share/java/commons-cli.jar org.apache.zookeeper.ZooKeeperMain"
    zookeeper.execute(f"{client} create /set")
    assert "2/2 faults" in zookeeper.run(0, "run", "--system=zookeeper", "--workload=set", "--fault=cut:leader", "--fault=kill")
    paths = [line for line in zookeeper.execute(f"{client} ls -R /").splitlines() if line.startswith("/")]
    assert sorted(path for path in paths if "zookeeper" not in path) == ["/", "/schism", "/set"]


def test_zookeeper_with_sasl(install):
    zookeeper = install("zookeeper", "password=test-password")
    run = ["run", "--system=zookeeper", "--workload=set", "--fault=cut:leader"]
    assert "`zookeeper-user` and its password" in zookeeper.run(2, *run, "--dry-run")
    zookeeper.describe("[environment]\nzookeeper-user = 'echo app'\n[secrets]\nzookeeper-password = 'echo test-password'")
    assert "1/1 fault" in zookeeper.run(0, *run)


def test_redis_with_sentinel_loses_writes_of_an_isolated_primary(install):
    redis = install("redis-sentinel")
    redis.describe("containers.redis = 'server'")
    assert "check `redis-password`" in redis.run(2, "run", "--system=redis-sentinel", "--workload=set", "--dry-run")
    redis.kubectl("create secret generic redis --from-literal=password=test-password")
    redis.describe("containers.redis = 'server'\nsecrets.redis-password = 'redis/password'")
    redis.grant_permissions()
    client = "redis-cli --no-auth-warning -a test-password"
    redis.execute(f"{client} set 0 mine")
    redis.run(1, "run", "--system=redis-sentinel", "--workload=set", "--fault=cut:leader:for=8s")
    assert redis.outcomes()["lost-writes"] == "invalid"
    assert redis.execute(f"{client} keys *").split() == ["0"]
