"""`--attach` on Kubernetes. Run it through with-cluster.sh, with the executable in SCHISM: see `./test kubernetes`."""

import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

SCHISM = os.environ["SCHISM"]
CHART = Path(__file__).with_name("chart")
REGISTER = ["run", "--system", "etcd", "--workload", "register"]


def output_of(*command, stdin=None):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, input=stdin).stdout


def kubectl(line, stdin=None):
    return output_of("kubectl", "--context=admin", *line.split(), stdin=stdin)


def wait_until(condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {seconds} s"
        time.sleep(0.2)


class Etcd:
    """An etcd cluster that Helm installed in a restricted namespace, and its attach file."""

    def __init__(self, directory, namespace, *values):
        self.directory, self.namespace = directory, namespace
        kubectl(f"create namespace {namespace}")
        kubectl(f"label namespace {namespace} pod-security.kubernetes.io/enforce=restricted schism-allow-attach=true")
        output_of("helm", "--kube-context=admin", "-n", namespace, "install", "etcd", CHART, *(f"--set={it}" for it in values))
        kubectl(f"-n {namespace} rollout status statefulset/etcd --timeout=3m")
        self.describe()
        refusal = self.run(2, *REGISTER)
        assert "may not" in refusal
        kubectl("apply -f -", refusal[refusal.index("apiVersion:") :])

    def describe(self, **changes):
        table = {"context": "tester", "namespace": self.namespace, "stateful-set": "etcd"}
        table |= {"agent-image": "localhost/schism-agent-etcd:latest", **changes}
        lines = ["system = 'etcd'", "health = 'true'", "allow-faults = ['clock']", "[kubernetes]"]
        lines += [f"{key} = '{value}'" for key, value in table.items() if value is not None]
        (self.directory / "k8s.toml").write_text("\n".join(lines))

    def start(self, *arguments):
        command = [SCHISM, *arguments, "--attach", "k8s.toml"]
        return subprocess.Popen(command, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def finish(self, code, run):
        output = run.communicate()[0]
        assert run.returncode == code, output
        return output

    def run(self, code, *arguments):
        return self.finish(code, self.start(*arguments))

    def etcdctl(self, line):
        return kubectl(f"-n {self.namespace} exec etcd-0 -- etcdctl {line}")

    def pid(self, pod="etcd-0"):
        return int(output_of("pgrep", "-f", f"^etcd --name={pod} .*\\.{self.namespace}\\.svc"))

    def rules(self):
        return output_of("nsenter", "--net", "--target", str(self.pid()), "nft", "list", "ruleset")

    def is_paused(self):
        return ") T " in Path(f"/proc/{self.pid()}/stat").read_text()

    def outcomes(self):
        results = map(Path.read_text, self.directory.glob("results/adhoc/latest/*/result.json"))
        return {it["name"]: it["verdict"] for result in results for it in json.loads(result)["properties"]}

    def remove(self):
        output_of("helm", "--kube-context=admin", "-n", self.namespace, "uninstall", "etcd")


def has_no_agents():
    return not kubectl("-n schism get jobs,pods -o name")


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    cluster = Etcd(tmp_path_factory.mktemp("db"), f"db{os.getpid()}")
    yield cluster
    cluster.remove()


@pytest.fixture
def install(tmp_path):
    installed = []

    def one(*values):
        installed.append(Etcd(tmp_path, f"own{time.time_ns()}", *values))
        return installed[-1]

    yield one
    for cluster in installed:
        cluster.remove()


@pytest.mark.parametrize("cell", ["isolated-leader", "frozen-holder"])
def test_the_cells_of_etcd_give_their_local_verdicts_and_keep_existing_keys(etcd, cell):
    etcd.etcdctl("put 0 mine")
    assert "1 passed, 1 expected violation" in etcd.run(0, "run", "etcd", "--cell", cell)
    assert etcd.etcdctl("get --from-key 0").split() == ["0", "mine"]
    assert etcd.rules() == ""
    wait_until(has_no_agents)


def test_the_other_faults_are_verified(etcd):
    faults = [f"--fault={fault}:for=2s" for fault in ("pause:leader", "lossy:leader", "clock:n1", "cut:n1>n2")]
    assert "4/4 faults" in etcd.run(0, *REGISTER, *faults)


@pytest.mark.parametrize(
    ("changes", "code", "message"),
    [
        ({"context": None}, 2, "missing field `context`"),
        ({"context": ""}, 2, "the current one is never used"),
        ({"context": "admin", "namespace": "default", "stateful-set": None, "selector": "app=x"}, 2, "no pod in"),
        ({"container": "other"}, 2, "one of: etcd"),
        ({"agent-image": "localhost/Invalid"}, 4, "check `agent-image`"),
    ],
)
def test_a_wrong_file_is_refused_and_leaves_nothing(etcd, changes, code, message):
    etcd.describe(**changes)
    try:
        assert message in etcd.run(code, *REGISTER)
    finally:
        etcd.describe()
    wait_until(has_no_agents)


def test_a_namespace_must_opt_in(etcd):
    kubectl(f"label namespace {etcd.namespace} schism-allow-attach-")
    try:
        assert "does not allow `--attach`" in etcd.run(2, *REGISTER)
    finally:
        kubectl(f"label namespace {etcd.namespace} schism-allow-attach=true")


@pytest.mark.parametrize("fault", ["kill", "slow", "machine-clock", "wipe"])
def test_an_unsupported_fault_is_refused(etcd, fault):
    assert "is not supported on Kubernetes" in etcd.run(2, *REGISTER, "--fault", fault)


def kill_controller(run):
    run.kill()


def kill_kubectl(run):
    for pid in output_of("pgrep", "-P", str(run.pid), "kubectl").split():
        os.kill(int(pid), signal.SIGKILL)


def kill_agent_pod(_run):
    """Kills all processes of the pod of n1 at once, so that none can heal."""
    uid = kubectl("-n schism get pods -l schism-node=n1 -o jsonpath={.items[0].metadata.uid}")
    found = subprocess.run(f"grep -ls {uid} /proc/[0-9]*/cgroup", shell=True, check=False, capture_output=True, text=True)
    pids = [path.split("/")[2] for path in found.stdout.split()]
    for name in ("-STOP", "-KILL"):
        subprocess.run(["kill", name, *pids], check=False)


def delete_agent_pod(_run):
    kubectl("-n schism delete pods -l schism-node=n1 --wait=false")


@pytest.mark.parametrize("kill", [kill_controller, kill_kubectl, kill_agent_pod, delete_agent_pod])
def test_faults_end_by_themselves(etcd, kill):
    run = etcd.start(*REGISTER, "--fault=pause:n1:at=1s:for=60s", "--fault=cut:n1:at=1s:for=60s")
    wait_until(lambda: etcd.is_paused() and "drop" in etcd.rules())
    started = time.monotonic()
    kill(run)
    wait_until(lambda: not etcd.is_paused() and etcd.rules() == "")
    print(f"{kill.__name__}: the faults were gone after {time.monotonic() - started:.1f} s")
    etcd.finish(-signal.SIGKILL if kill is kill_controller else 4, run)
    wait_until(has_no_agents, 120)


def test_a_crash_is_a_violation(install):
    etcd = install()
    run = etcd.start(*REGISTER, "--fault=cut:n2:at=1s:for=30s")
    wait_until(lambda: "drop" in etcd.rules())
    os.kill(etcd.pid(), signal.SIGQUIT)
    assert "exit status 2" in etcd.finish(1, run)
    assert etcd.outcomes()["crash"] == "invalid"


def test_a_liveness_restart_is_no_crash(install):
    etcd = install("livenessPeriod=2")
    assert "liveness" in etcd.run(4, *REGISTER, "--fault=cut:n1:for=60s")
    assert etcd.outcomes()["crash"] != "invalid"


def test_a_replaced_pod_does_not_escape_its_partition_unnoticed(install):
    etcd = install()
    run = etcd.start(*REGISTER, "--fault=cut:n1:at=1s:for=60s")
    wait_until(lambda: "drop" in etcd.rules())
    kubectl(f"-n {etcd.namespace} delete pod etcd-0 --wait=false")
    assert "deleted or evicted" in etcd.finish(4, run)
    assert etcd.outcomes()["crash"] != "invalid"


def test_a_partition_that_would_leak_through_a_service_is_refused(install):
    assert "through the Service etcd-" in install("servicePerPod=true").run(2, *REGISTER, "--fault=cut:n1>n2")
