"""Pods that crash, restart or are replaced during a run, and traffic through Services."""

import os
import signal
import subprocess

from harness import HERE, REGISTER, has_no_agents, unwrapped, wait_until


def test_deleted_and_evicted_pods_are_followed(install):
    etcd = install("etcd")
    assert "3/3 faults" in etcd.run(0, "run", HERE / "replacement.toml")
    assert sum("down for" in evidence for evidence in etcd.evidence()) == 2
    logs = [path.read_text() for path in etcd.run_directory().glob("nodes/n?/*.log")]
    assert sum("received terminated signal" in log and "restarting member" in log for log in logs) >= 1
    assert any("Killing: Stopping container etcd" in log for log in logs)
    assert etcd.execute("etcdctl get --from-key 0") == ""
    wait_until(has_no_agents)


def test_a_kill_reports_the_downtime_that_the_kubelet_chose(install):
    etcd = install("etcd")
    assert "2/2 faults" in etcd.run(0, *REGISTER, "--fault=kill:n1:for=1s", "--fault=kill:n1:for=1s")
    first, second = (float(evidence.split("down for ")[1].split()[0]) for evidence in etcd.evidence())
    assert first < second > 5


def test_a_go_server_that_is_deleted_before_it_handles_signals_has_not_crashed(install):
    etcd = install("etcd")
    faults = ["cut:n1:at=1s:for=12s", "kill:n1:at=2s:for=1s", "delete-pod:n1:at=8s"]
    etcd.start(*REGISTER, *(f"--fault={fault}" for fault in faults)).communicate()
    assert [it["value"]["how"] for it in etcd.events() if it.get("f") == "exit"] == ["signal 9", "exit status 2"]
    assert etcd.outcomes()["crash"] == "valid"
    assert "exit status 2, excused by `delete-pod`" in (etcd.run_directory() / "result.json").read_text()


def test_a_crash_is_a_violation(install):
    etcd = install("etcd")
    run = etcd.start(*REGISTER, "--fault=cut:n2:at=1s:for=30s")
    wait_until(lambda: "drop" in etcd.rules())
    os.kill(etcd.pid(), signal.SIGQUIT)
    assert "exit status 2" in etcd.finish(1, run)
    assert etcd.outcomes()["crash"] == "invalid"


def test_a_member_that_cannot_start_without_its_data_is_a_violation(install):
    etcd = install("etcd", "persistent=false")
    etcd.run(1, *REGISTER, "--fault=delete-pod:n2")
    assert etcd.execute("etcdctl get --from-key 0") == ""
    assert etcd.outcomes()["crash"] == "invalid"


def test_a_liveness_restart_is_shown_and_is_no_crash(install):
    etcd = install("etcd", "livenessPeriod=4")
    output = etcd.run(0, *REGISTER, "--fault=cut:n1:for=24s")
    assert "excused by a restart by its liveness probe" in output
    assert etcd.outcomes()["crash"] == "valid"


def test_a_pause_that_a_liveness_probe_ends_is_cut_short(install):
    etcd = install("etcd", "livenessPeriod=2")
    etcd.run(3, *REGISTER, "--fault=pause:n1:for=20s")
    assert etcd.evidence() == ["cut short: etcd on n1 was ended by a restart by its liveness probe"]


def test_a_replacement_that_starts_after_its_agent_stays_inside_its_partition(install):
    etcd = install("etcd", "initSeconds=3")
    assert "2/2 faults" in etcd.run(0, *REGISTER, "--fault=cut:n1:at=1s:for=20s", "--fault=delete-pod:n1:at=3s")
    [cut, deletion] = etcd.result()["faults"]
    views = [it for it in etcd.events() if it.get("f") == "leader" and it["node"] == "n1"]
    rejoined_ms = min(it["t"] / 1e6 for it in views if it["t"] / 1e6 > deletion["end_ms"] and it["value"]["leader"])
    assert deletion["end_ms"] + 5000 < cut["end_ms"] < rejoined_ms


def test_a_command_waits_for_a_pod_that_is_not_ready_yet(install):
    etcd = install("etcd", "initSeconds=5")
    etcd.kubectl("delete pod etcd-0")
    wait_until(lambda: "etcd-0" in etcd.kubectl("get pods -o name"))
    assert "the pod etcd-0 is not ready; waiting" in etcd.run(0, *REGISTER, "--dry-run")


def test_a_replaced_pod_stays_inside_its_partition_or_the_fault_is_cut_short(install):
    etcd = install("etcd")
    run = etcd.start(*REGISTER, "--fault=cut:n1:at=1s:for=25s")
    wait_until(lambda: "drop" in etcd.rules())
    etcd.kubectl("delete pod etcd-0")

    def is_cut():
        try:
            return "drop" in etcd.rules()
        except subprocess.CalledProcessError:
            return False

    wait_until(is_cut, 20)
    output = run.communicate()[0]
    [fault] = etcd.result()["faults"]
    assert run.returncode == (0 if fault["landed"] else 3), output
    assert fault["landed"] or fault["evidence"].startswith("cut short: the pod of n1")
    assert "a removal of its pod that no fault asked for" in unwrapped(output)


def test_a_pod_that_no_fault_would_reach_stops_the_run(install):
    etcd = install("etcd", "persistent=false")
    run = etcd.start(*REGISTER, "--fault=cut:n1:at=1s:for=30s")
    wait_until(lambda: "drop" in etcd.rules())
    etcd.kubectl("scale statefulset etcd --replicas=4")
    assert "the pod etcd-3 was added" in etcd.finish(4, run)


def test_a_disruption_budget_refuses_an_eviction_during_a_partition(install):
    etcd = install("etcd")
    etcd.kubectl("create poddisruptionbudget etcd --selector=app=etcd --max-unavailable=1")
    etcd.run(3, *REGISTER, "--fault=cut:n1:at=1s:for=15s", "--fault=evict:n2:at=12s")
    assert "disruption budget" in etcd.evidence()[1]


def test_a_one_way_partition_holds_through_services(install):
    etcd = install("etcd", "servicePerPod=true")
    assert "2/2 faults" in etcd.run(0, *REGISTER, "--fault=cut:n1>n2:for=3s", "--fault=cut:leader")
    assert all("connections through Services succeeded" in evidence for evidence in etcd.evidence())
    assert len({it["value"]["leader"] for it in etcd.events() if it.get("f") == "leader" and it["value"].get("leader")}) > 1
