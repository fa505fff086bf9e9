"""Attaching to a running release: verdicts, refusals, and faults that end by themselves."""

import json
import os
import signal
import subprocess
import time

import pytest
from harness import REGISTER, has_no_agents, kubectl, output_of, wait_until


@pytest.mark.parametrize("cell", ["isolated-leader", "frozen-holder"])
def test_the_cells_of_etcd_give_their_local_verdicts_and_keep_existing_keys(etcd, cell):
    etcd.execute("etcdctl put 0 mine")
    assert "1 passed, 1 expected violation" in etcd.run(0, "run", "etcd", "--cell", cell)
    assert etcd.execute("etcdctl get --from-key 0").split() == ["0", "mine"]
    assert etcd.rules() == ""
    wait_until(has_no_agents)


def test_the_other_faults_are_verified(etcd):
    faults = [f"--fault={fault}:for=2s" for fault in ("pause:leader", "lossy:leader", "clock:n1", "cut:n1>n2")]
    assert "4/4 faults" in etcd.run(0, *REGISTER, *faults)


def test_latency_works_where_doctor_says_so(etcd):
    output = etcd.run(0, "doctor", "--json")
    report = json.loads(output[output.index("{") :])
    assert report["pods"] == ["etcd-0", "etcd-1", "etcd-2"]
    if all(fault["works"] for fault in report["faults"]):
        assert "1/1 fault" in etcd.run(0, *REGISTER, "--fault=slow")
    else:
        assert "`slow` needs netem" in etcd.run(2, *REGISTER, "--fault=slow")


@pytest.mark.parametrize(
    ("changes", "code", "message"),
    [
        ({"context": None}, 2, "missing field `context`"),
        ({"context": ""}, 2, "the current one is never used"),
        ({"context": "admin", "namespace": "default", "stateful-set": None, "selector": "app=x"}, 2, "no pod in"),
        ({"container": "other"}, 2, "one of: etcd"),
        ({"destroy": "true"}, 2, "`destroy` needs `deploy`"),
        ({"allowed": []}, 2, "add it to `allow-faults`"),
        ({"agent-image": "localhost/Invalid"}, 4, "check `agent-image`"),
    ],
)
def test_a_wrong_file_is_refused_and_leaves_nothing(etcd, changes, code, message):
    etcd.describe(**changes)
    try:
        assert message in etcd.run(code, *REGISTER, "--fault=delete-pod")
    finally:
        etcd.describe()
    wait_until(has_no_agents)


def test_a_namespace_must_opt_in(etcd):
    kubectl(f"label namespace {etcd.namespace} schism-allow-attach-")
    try:
        assert "does not allow `--attach`" in etcd.run(2, *REGISTER)
    finally:
        kubectl(f"label namespace {etcd.namespace} schism-allow-attach=true")


@pytest.mark.parametrize("fault", ["restart", "machine-clock", "wipe", "compact"])
def test_an_unsupported_fault_is_refused(etcd, fault):
    assert "is not supported on Kubernetes" in etcd.run(2, *REGISTER, "--fault", fault)


def test_a_search_needs_a_deployment_of_its_own(etcd):
    assert "add `deploy`" in etcd.run(2, "explore", "etcd")


def test_all_faults_are_narrowed_to_those_that_may_run(etcd):
    cell = "id = 'all'\nsystem = 'etcd'\nworkload = 'register'\nrandom-faults = { faults = 'all' }"
    (etcd.directory / "all.toml").write_text(f"name = 'all'\n[[cell]]\n{cell}")
    etcd.describe(allowed=["evict"])
    try:
        output = etcd.run(0, "run", "all.toml", "--dry-run")
    finally:
        etcd.describe()
    names = output.split('`faults = "all"` means ')[1].split(" required objects")[0]
    assert set(names.split(", ")) == {"cut", "evict", "freeze", "kill", "lossy"}


def test_a_second_controller_is_refused(etcd):
    first = etcd.start(*REGISTER, "--fault=cut:n1-c1:at=1s:for=35s")
    wait_until(lambda: "drop" in etcd.rules())
    assert "the pod is in use by" in etcd.run(4, *REGISTER, "--fault=pause:n2", "--results=second")
    assert "1/1 fault" in etcd.finish(0, first)


@pytest.mark.parametrize("program", ["kubectl", "kube-apiserver"])
def test_a_run_outlasts_its_connections(etcd, program):
    etcd.wait_until_ready()
    run = etcd.start(*REGISTER, "--fault=cut:n1-c1:at=1s:for=5s", "--fault=pause:n2:at=30s:for=2s")
    wait_until(lambda: "drop" in etcd.rules())
    # Only the processes of the private cluster are visible here.
    for pid in output_of("pgrep", "-x", program).split():
        os.kill(int(pid), signal.SIGKILL)
    assert "2/2 faults" in etcd.finish(0, run)
    if program == "kube-apiserver":
        assert any("was interrupted" in it["value"].get("cause", "") for it in etcd.events() if it.get("f") == "host")
    wait_until(has_no_agents)


def kill_controller(run):
    run.kill()


def kill_agent_pod(_run):
    """Kills all processes of the pod of n1 at once, so that none can heal."""
    uid = kubectl("-n schism get pods -l schism-node=n1 -o jsonpath={.items[0].metadata.uid}")
    found = subprocess.run(f"grep -ls {uid} /proc/[0-9]*/cgroup", shell=True, check=False, capture_output=True, text=True)
    pids = [path.split("/")[2] for path in found.stdout.split()]
    for name in ("-STOP", "-KILL"):
        subprocess.run(["kill", name, *pids], check=False)


def delete_agent_pod(_run):
    kubectl("-n schism delete pods -l schism-node=n1 --wait=false")


@pytest.mark.parametrize("attempt", range(int(os.environ.get("KILL_REPEATS", "1"))))
@pytest.mark.parametrize("kill", [kill_controller, kill_agent_pod, delete_agent_pod])
def test_faults_end_by_themselves(etcd, kill, attempt):
    etcd.wait_until_ready()
    run = etcd.start(*REGISTER, "--fault=pause:n1:at=1s:for=60s", "--fault=cut:n1:at=1s:for=60s")
    wait_until(lambda: etcd.is_paused() and "drop" in etcd.rules())
    started = time.monotonic()
    kill(run)
    wait_until(lambda: not etcd.is_paused() and not any("drop" in etcd.rules(f"etcd-{index}") for index in range(3)), 30)
    print(f"{kill.__name__} {attempt}: the faults were gone after {time.monotonic() - started:.1f} s")
    etcd.finish(-signal.SIGKILL if kill is kill_controller else 4, run)
    wait_until(has_no_agents, 120)


def test_faults_end_if_the_controller_stays_silent(etcd):
    etcd.wait_until_ready()
    run = etcd.start(*REGISTER, "--fault=cut:n1-c1:at=1s:for=90s")
    wait_until(lambda: "drop" in etcd.rules())
    run.send_signal(signal.SIGSTOP)
    try:
        wait_until(lambda: "drop" not in etcd.rules(), 80)
    finally:
        run.send_signal(signal.SIGCONT)
    etcd.finish(4, run)
    wait_until(has_no_agents, 120)
