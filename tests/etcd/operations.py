"""Checks the tools of etcd's operators: etcdctl's maintenance commands, kubeadm and Prometheus."""

import json
import re
import signal
import subprocess

from clusters import Endpoint, start_etcd
from etcdctl import Etcdctl
from harness import ENVIRONMENT, HOST, TIMEOUT, Workspace, expect, expect_equal, free_ports, http_get, wait_until
from scenarios import Healthy


def check(scenario: Healthy) -> str:
    _maintenance(Etcdctl(scenario))
    expect_equal("kubeadm's complaints about the gateway", _kubeadm_complaints(scenario.space, scenario.endpoint), [])
    # Debian's etcd is older than kubeadm allows, which shows that the check ran.
    expect(_kubeadm_complaints(scenario.space, start_etcd(scenario.space, 1)[0]), "kubeadm did not check the version of etcd")
    _lost_quorum(scenario)
    return "defrag, hashkv, move-leader, check datascale, kubeadm's preflight and the alert etcdNoLeader"


def _maintenance(etcdctl: Etcdctl) -> None:
    url = re.escape(etcdctl.url)
    etcdctl.matches("defrag", rf"Finished defragmenting etcd member\[{url}\]")
    etcdctl.matches("endpoint hashkv", rf"{url}, \d+")
    member = etcdctl.run("member list").split(",")[0]
    etcdctl.matches(f"move-leader {member}", rf"Leadership transferred from +{member} to +{member}")
    report = etcdctl.run("check datascale --auto-compact --auto-defrag")
    expect("PASS: Approximate system memory used" in report, f"check datascale: {report[-300:]}")


def _kubeadm_complaints(space: Workspace, etcd: Endpoint) -> list[str]:
    """Runs the preflight checks. Those of the machine fail, so kubeadm stops before it would pull an image."""
    version = subprocess.check_output(["kubeadm", "version", "-o", "short"], text=True).strip()
    node = {"name": "localhost", "criSocket": f"unix://{space.folder}/absent.sock"}
    documents = [
        {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "192.0.2.1"}, "nodeRegistration": node},
        {"kind": "ClusterConfiguration", "kubernetesVersion": version, "etcd": {"external": {"endpoints": [etcd.url]}}},
    ]
    config = space.folder / "kubeadm.yaml"
    config.write_text("\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4"} | one) for one in documents))
    command = ["kubeadm", "init", "phase", "preflight", "--dry-run", f"--config={config}"]
    environment = ENVIRONMENT | {"KUBEADM_INIT_DRYRUN_DIR": str(space.folder)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return [line for line in (done.stdout + done.stderr).splitlines() if "ExternalEtcd" in line]


def _lost_quorum(scenario: Healthy) -> None:
    """Evaluates the condition of etcd's alert in a real Prometheus, while two replicas are stopped."""
    folder, port = scenario.space.folder, free_ports()
    rule = {"alert": "etcdNoLeader", "expr": 'etcd_server_has_leader{job=~".*etcd.*"} == 0'}
    (folder / "rules.json").write_text(json.dumps({"groups": [{"name": "etcd", "rules": [rule]}]}))
    job = {"job_name": "etcd", "static_configs": [{"targets": [f"{HOST}:{scenario.endpoint.port}"]}]}
    intervals = {"scrape_interval": "5s", "evaluation_interval": "1s"}
    (folder / "prometheus.json").write_text(json.dumps({"global": intervals, "rule_files": ["rules.json"], "scrape_configs": [job]}))
    options = ["--config.file=prometheus.json", "--storage.tsdb.path=series", f"--web.listen-address={HOST}:{port}"]
    scenario.space.spawn("prometheus", "prometheus", *options)

    def has_result(query: str) -> bool:
        status, text = http_get(port, f"/api/v1/query?query={query}")
        return status == 200 and bool(json.loads(text)["data"]["result"])

    wait_until("Prometheus sees a leader", lambda: has_result("etcd_server_has_leader==1"))
    expect(not has_result("ALERTS"), "etcdNoLeader fires in a working cluster")
    for number, is_firing in ((signal.SIGSTOP, True), (signal.SIGCONT, False)):
        for replica in scenario.cluster.replicas[2:]:
            replica.send(number)
        wait_until(f"etcdNoLeader {'fires' if is_firing else 'ends'}", lambda: has_result("ALERTS") == is_firing)
