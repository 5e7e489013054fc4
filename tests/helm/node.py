"""Runs the pods of a kube-apiserver's StatefulSets and CronJobs in Docker, in place of the controllers and a kubelet."""

import base64
import http.client
import os
import socket
import subprocess
from pathlib import Path
from typing import Any

from harness import expect, expect_equal, output_of
from kube_server import Server

Object = dict[str, Any]
CORE: str = "/api/v1/namespaces/pbft"


def value_of(variable: Object, container: Object) -> str:
    """The value of an environment variable. The chart takes only the request for memory from elsewhere."""
    if "value" in variable:
        return str(variable["value"])
    expect_equal("the variable's source", variable["valueFrom"]["resourceFieldRef"]["resource"], "requests.memory")
    return str(int(container["resources"]["requests"]["memory"].removesuffix("Mi")) << 20)


class Node:
    def __init__(self, server: Server, folder: Path, network: str) -> None:
        self.server, self.folder, self.network = server, folder, network
        # The container ID of each running pod.
        self.containers: dict[str, str] = {}

    def reconcile(self) -> None:
        """Tries to start each StatefulSet's pod, and reports a failed init container in the pod's status."""
        for stateful_set in self.server.call("GET", "/apis/apps/v1/namespaces/pbft/statefulsets")["items"]:
            name, template = stateful_set["metadata"]["name"] + "-0", stateful_set["spec"]["template"]
            if name in self.containers:
                continue
            for claim in (claim["metadata"]["name"] for claim in stateful_set["spec"]["volumeClaimTemplates"]):
                template["spec"]["volumes"].append({"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}})
            pod = self._create(name, template)
            (init,), (main,) = pod["spec"]["initContainers"], pod["spec"]["containers"]
            done = self._run(pod, init, "--rm")
            ended = {"terminated": {"exitCode": done.returncode, "message": done.stderr}}
            pod["status"]["initContainerStatuses"] = [{"name": init["name"], "state": ended}]
            self.server.call("PUT", f"{CORE}/pods/{name}/status", pod)
            if done.returncode == 0:
                started = self._run(pod, main, "--detach")
                expect(started.returncode == 0, started.stderr)
                self.containers[name] = started.stdout.strip()

    def run_job(self, name: str) -> subprocess.CompletedProcess[str]:
        job = self.server.call("GET", f"/apis/batch/v1/namespaces/pbft/cronjobs/{name}")["spec"]["jobTemplate"]
        pod = self._create(name, job["spec"]["template"])
        return self._run(pod, pod["spec"]["containers"][0], "--rm")

    def pod(self, name: str) -> Object:
        return dict(self.server.call("GET", f"{CORE}/pods/{name}"))

    def delete(self, name: str) -> None:
        """Stops a pod, which must exit cleanly within its grace period."""
        container = self.containers[name]
        output_of("docker", "stop", "-t", self.pod(name)["spec"]["terminationGracePeriodSeconds"], container)
        expect_equal(f"the exit code of {name}", output_of("docker", "wait", container), "0\n")
        output_of("docker", "rm", self.containers.pop(name))
        self.server.call("DELETE", f"{CORE}/pods/{name}")

    def address(self, name: str) -> str:
        address = output_of("docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.containers[name])
        expect(address.strip(), f"{name} has exited: {output_of('docker', 'logs', '--tail=5', self.containers[name])}")
        return address.strip()

    def passes_probes(self, name: str) -> bool:
        address = self.address(name)
        for probe in (value for key, value in self.pod(name)["spec"]["containers"][0].items() if key.endswith("Probe")):
            if "tcpSocket" in probe:
                socket.create_connection((address, probe["tcpSocket"]["port"]), probe["timeoutSeconds"]).close()
                continue
            connection = http.client.HTTPConnection(address, probe["httpGet"]["port"], timeout=probe["timeoutSeconds"])
            connection.request("GET", probe["httpGet"]["path"])
            if connection.getresponse().status != 200:
                return False
        return True

    def _create(self, name: str, template: Object) -> Object:
        """The server applies its defaults and the namespace's security standard."""
        self.server.call("POST", f"{CORE}/pods", template | {"metadata": template["metadata"] | {"name": name}}, status=(201, 409))
        return self.pod(name)

    def _secret(self, name: str) -> dict[str, bytes]:
        return {key: base64.b64decode(value) for key, value in self.server.call("GET", f"{CORE}/secrets/{name}")["data"].items()}

    def _mount(self, pod: Object, name: str) -> Path:
        """Creates a volume with the owners and modes that fsGroup gives it."""
        (volume,), group = (one for one in pod["spec"]["volumes"] if one["name"] == name), pod["spec"]["securityContext"]["fsGroup"]
        secret = volume.get("secret")
        claim = volume.get("persistentVolumeClaim", {"claimName": f"{name}-{pod['metadata']['name']}"})
        path = self.folder / (secret["secretName"] if secret else claim["claimName"])
        path.mkdir(exist_ok=True)
        os.chown(path, 0, group)
        path.chmod(0o2775)
        if not secret:
            return path
        files = self._secret(secret["secretName"])
        for removed in set(os.listdir(path)) - set(files):
            (path / removed).unlink()
        for file, content in files.items():
            (path / ".new").write_bytes(content)
            (path / ".new").chmod(secret["defaultMode"] | 0o440)
            (path / ".new").rename(path / file)
        return path

    def _run(self, pod: Object, container: Object, mode: str) -> subprocess.CompletedProcess[str]:
        user, security = pod["spec"]["securityContext"], container["securityContext"]
        options = [mode, "--pull=never", f"--network={self.network}", f"--user={user['runAsUser']}:{user['runAsGroup']}"]
        options += [f"--read-only={security['readOnlyRootFilesystem']}", "--security-opt=no-new-privileges", "--no-healthcheck"]
        options += [f"--cap-drop={capability}" for capability in security["capabilities"]["drop"]]
        for service in self.server.call("GET", f"{CORE}/services")["items"]:
            if service["spec"]["selector"].items() <= pod["metadata"]["labels"].items():
                options.append(f"--network-alias={service['metadata']['name']}")
        for source in container.get("envFrom", []):
            options += [f"--env={name}={value.decode()}" for name, value in self._secret(source["secretRef"]["name"]).items()]
        options += [f"--env={variable['name']}={value_of(variable, container)}" for variable in container.get("env", [])]
        for mount in container["volumeMounts"]:
            options.append(f"--volume={self._mount(pod, mount['name'])}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
        command = ["docker", "run", *options, container["image"], *container["args"]]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
