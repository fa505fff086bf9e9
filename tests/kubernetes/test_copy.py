"""`schism assess k8s://...` reads running pods, and tests a copy on this host."""

import json
import os
import subprocess
from pathlib import Path

from harness import SCHISM, kubectl, unwrapped, wait_until

ASSESS = ["assess", "--event=leader-crash", "--no-remedies"]


def as_tester(release, *arguments):
    """The exit code and the output of schism, for a user who may do only what the test grants."""
    config = release.directory / "kubeconfig"
    config.write_text(Path(os.environ["KUBECONFIG"]).read_text().replace("current-context: admin", "current-context: tester"))
    environment = {**os.environ, "KUBECONFIG": str(config)}
    ended = subprocess.run([SCHISM, *arguments], cwd=release.directory, env=environment, capture_output=True, text=True, check=False)
    return ended.returncode, unwrapped(ended.stdout + ended.stderr)


def grant(release, name, rules):
    release.kubectl(f"create role {name} {rules}")
    release.kubectl(f"create rolebinding {name} --role={name} --user=tester")


def allow_only_reading(release):
    release.kubectl("delete roles,rolebindings --all")
    grant(release, "read", "--verb=get,list --resource=pods,services,configmaps,statefulsets")


def containers(release):
    return release.kubectl("get pods -o jsonpath={..containerID}")


def reported_settings(release):
    [path] = release.directory.glob("results/*/latest/runs/start-1/result.json")
    return [" ".join(setting) for setting in json.loads(path.read_text())["reported_settings"]["n1"]]


def test_etcd_has_its_current_members_and_its_zones(install):
    etcd = install("etcd", "persistent=true")
    # etcd refuses this until its members have been connected for some seconds.
    add = "until etcdctl member add late --learner --peer-urls=http://192.0.2.9:2380; do sleep 1; done"
    etcd.kubectl("exec -i etcd-0 -- timeout 60 sh", add)
    address = f"k8s://{etcd.namespace}/statefulset/etcd"
    allow_only_reading(etcd)
    code, output = as_tester(etcd, *ASSESS, address)
    assert code == 2 and "pods/exec" in output, output
    grant(etcd, "exec", "--verb=create,get --resource=pods/exec")
    before = containers(etcd)
    code, output = as_tester(etcd, *ASSESS, address)
    assert code == 0 and "✓ the leader crashes" in output, output
    assert containers(etcd) == before
    [page] = etcd.directory.glob("results/*/latest/summary.md")
    assert "learner" in page.read_text()

    kubectl("label node node1 node2 --overwrite topology.kubernetes.io/zone=east")
    kubectl("label node node3 --overwrite topology.kubernetes.io/zone=west")
    command = [SCHISM, "assess", address, "--event=zone-a", "--no-remedies"]
    ended = subprocess.run(command, cwd=etcd.directory, capture_output=True, text=True, check=False)
    assert ended.returncode == 1 and "until repair" in ended.stdout, ended.stdout + ended.stderr


def test_sentinel_has_what_was_set_at_run_time_but_not_its_password(install):
    redis = install("redis-sentinel")
    for number in range(3):
        client = f"exec redis-sentinel-{number} -c server -- redis-cli"
        wait_until(lambda client=client: "slaves=2,sentinels=3" in redis.kubectl(f"{client} -p 26379 info sentinel"))
        redis.kubectl(f"{client} --no-auth-warning -a test-password config set min-replicas-to-write 1")
        redis.kubectl(f"{client} -p 26379 sentinel set mymaster down-after-milliseconds 1700")
    allow_only_reading(redis)
    grant(redis, "exec", "--verb=create,get --resource=pods/exec")
    before = containers(redis)
    code, output = as_tester(redis, *ASSESS, f"k8s://{redis.namespace}/app=redis")
    assert code in (0, 1) and "the leader crashes" in output and "no pass:" not in output, output
    assert containers(redis) == before
    for setting in ("min-replicas-to-write 1", "down-after-milliseconds 1700", "appendonly yes"):
        assert setting in reported_settings(redis)
    for path in (redis.directory / "results").rglob("*"):
        assert not path.is_file() or b"test-password" not in path.read_bytes(), path
