"""A release with a root password, a network policy and quotas; and pods whose data a restart would erase."""

import base64
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from harness import REGISTER, Release, has_no_agents, kubectl, output_of, wait_until

PASSWORD = "secrets.etcd-password = 'etcd/root-password'"
RESOURCES = "agents.resources = { requests = { cpu = '10m', memory = '32Mi' }, limits = { memory = '1Gi' } }"


def nft_on_nodes(script):
    for node in Path(os.environ["STATE"]).glob("node?.pid"):
        output_of("nsenter", "--net", "--target", node.read_text().strip(), "nft", "-f", "-", stdin=script)


def enforce_network_policy(release):
    """The cluster's network plugin ignores policies."""
    ports = release.kubectl("get networkpolicy etcd -o jsonpath={.spec.ingress[*].ports[*].port}").replace(" ", ", ")
    pods = release.kubectl("get pods -l app=etcd -o jsonpath={.items[*].status.podIP}").replace(" ", ", ")
    rules = f"ct state established,related accept; ip daddr {{ {pods} }} tcp dport {{ {ports} }} accept; ip daddr {{ {pods} }} drop"
    nft_on_nodes(f"table inet chart {{ chain ingress_only {{ type filter hook forward priority -10; {rules}; }}; }}")


@pytest.fixture(scope="module")
def hardened(tmp_path_factory):
    etcd = Release(tmp_path_factory.mktemp("db"), "etcd", "hardened=true")
    etcd.password = base64.b64decode(etcd.kubectl("get secret etcd -o jsonpath={.data.root-password}")).decode()
    etcd.describe(PASSWORD)
    etcd.grant_permissions()
    enforce_network_policy(etcd)
    kubectl("-n schism create quota agents --hard=requests.cpu=1,limits.memory=16Gi")
    yield etcd
    kubectl("-n schism delete quota agents")
    nft_on_nodes("delete table inet chart")
    etcd.remove()


def test_a_quota_and_a_missing_password_are_noticed_before_a_run(hardened):
    hardened.describe(PASSWORD)
    assert "failed quota: agents" in hardened.run(4, "doctor")
    hardened.describe(RESOURCES)
    assert "`etcd-password`" in hardened.run(2, "doctor")
    assert "`etcd-password`" in hardened.run(2, *REGISTER, "--fault=pause:n1", "--dry-run")
    hardened.describe(f"{RESOURCES}\nsecrets.etcd-password = 'etcd/password'")
    assert "root-password" in hardened.run(4, *REGISTER, "--dry-run")
    hardened.describe(f"{RESOURCES}\n{PASSWORD}", allowed=["evict"])
    output = hardened.run(0, "doctor", "--json")
    notes = {it["name"]: it["note"] for it in json.loads(output[output.index("{") :])["faults"]}
    assert "only on the system's TCP ports" in notes["cut"]
    assert "only with `allow-faults`" in notes["delete-pod"] and notes["evict"] is None


@pytest.mark.parametrize("cell", ["isolated-leader", "frozen-holder"])
def test_the_cells_of_etcd_give_their_local_verdicts(hardened, cell):
    hardened.describe(f"{RESOURCES}\n{PASSWORD}")
    assert "1 passed, 1 expected violation" in hardened.run(0, "run", "etcd", "--cell", cell)
    assert hardened.execute(f"etcdctl --user root:{hardened.password} get --from-key 0") == ""
    assert subprocess.run(["grep", "-RqF", "-e", hardened.password, hardened.directory], check=False).returncode == 1
    wait_until(has_no_agents)


def test_the_rights_for_another_release_revoke_nothing(hardened):
    hardened.describe("secrets.etcd-password = 'other/password'", **{"stateful-set": "other"})
    hardened.grant_permissions()
    for secret in ("etcd", "other"):
        assert hardened.kubectl(f"auth can-i get secret/{secret} --as=tester --as-group=schism").strip() == "yes"


def test_network_faults_are_verified_on_the_ports_of_etcd(hardened):
    hardened.describe(f"{RESOURCES}\n{PASSWORD}")
    faults = [f"--fault={fault}:for=2s" for fault in ("cut:n1>n2", "cut:n1>c1", "lossy:leader", "cut:n2:port=2380")]
    assert "4/4 faults" in hardened.run(0, *REGISTER, *faults)
    assert all("to port 23" in evidence for evidence in hardened.evidence())


def test_no_fault_is_injected_for_a_user_who_cannot_write(hardened):
    def etcdctl(line):
        hardened.execute(f"etcdctl --user root:{hardened.password} {line}")

    def permit(access):
        etcdctl(f"role grant-permission reader {access} schism/ --prefix")

    for line in ("user add reader:only-reads", "role add reader", "user grant-role reader reader"):
        etcdctl(line)
    permit("read")
    hardened.describe(f"{RESOURCES}\n[environment]\netcd-user = 'echo reader'\n[secrets]\netcd-password = 'echo only-reads'")
    command = ("run", "--system=etcd", "--workload=wr", "--fault=pause:n1")
    assert "must name a user who may read and write the key prefix" in hardened.run(2, *command)

    # The user loses the permission after that check. Transactions that only read still succeed.
    permit("readwrite")
    run = hardened.start(*command)
    assert any(line.endswith(": starting\n") for line in run.stdout)
    run.send_signal(signal.SIGSTOP)
    try:
        permit("read")
    finally:
        run.send_signal(signal.SIGCONT)
    assert "no fault was injected, because no write succeeded" in hardened.finish(4, run)
    assert not any(it.get("p") == "nemesis" for it in hardened.events())


def test_clients_take_tolerations_and_annotations(hardened):
    kubectl("taint nodes --all dedicated=db:NoSchedule")
    try:
        agents = "agents.tolerations = [{ key = 'dedicated', operator = 'Exists' }]\nagents.annotations.team = 'db'"
        hardened.describe(f"{RESOURCES}\n{PASSWORD}\n{agents}\nagents.pull-secrets = ['registry']")
        run = hardened.start(*REGISTER, "--time-limit=5s")
        assert any("running workload" in line for line in run.stdout)
        pod = json.loads(kubectl("-n schism get pods -l schism-node=c1 -o json"))["items"][0]
        hardened.finish(0, run)
    finally:
        kubectl("taint nodes --all dedicated-")
    assert pod["metadata"]["annotations"]["team"] == "db"
    assert pod["spec"]["imagePullSecrets"] == [{"name": "registry"}]


def test_a_restart_that_would_erase_data_needs_consent(install):
    etcd = install("etcd", "dataDir=/tmp")
    etcd.describe(RESOURCES)
    output = etcd.run(2, *REGISTER, "--fault=kill:n1", "--fault=cut:n2")
    assert "`kill` restarts a container, which may erase data: the container etcd of etcd-0 has written /tmp/" in output
    assert "`cut` may make a liveness probe restart" in output
    etcd.describe(RESOURCES, allowed=["cut"])
    etcd.run(0, *REGISTER, "--fault=cut:n2", "--dry-run")
