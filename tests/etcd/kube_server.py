"""An unmodified kube-apiserver on loopback, for the checks that need one."""

import base64
import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import sys
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

NOT_INSTALLED = "kube-apiserver is not installed"


class Failed(Exception):
    """A check did not hold."""


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failed(what)


def until(what: str, seconds: float, holds: Callable[[], bool]) -> None:
    end = time.monotonic() + seconds
    while not holds():
        expect(time.monotonic() < end, f"not within {seconds} s: {what}")
        time.sleep(0.1)


class Server:
    """A kube-apiserver with its own certificate, token and key prefix."""

    def __init__(self, etcd: str, port: int, folder: str, prefix: str, compaction: int) -> None:
        """`compaction` is the seconds between compactions, or 0 for none."""
        self.etcd, self.port, self.folder, self.prefix, self.compaction = etcd, port, folder, prefix, compaction
        self.programs = os.environ.get("KUBE_BIN") or os.path.dirname(shutil.which("kube-apiserver") or sys.exit(NOT_INSTALLED))
        self.process: subprocess.Popen[bytes] | None = None
        self.token = secrets.token_hex(16)
        # Children inherit no proxy and no kubeconfig.
        self.environment = {"PATH": os.environ["PATH"], "HOME": folder}
        for command in (
            "ecparam -name prime256v1 -genkey -noout -out key",
            "req -x509 -key key -out cert -days 1 -subj /CN=smoke -addext subjectAltName=IP:127.0.0.1",
        ):
            subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
        with open(f"{folder}/tokens", "w") as file:
            file.write(f"{self.token},admin,admin,system:masters\n")
        self.tls = ssl.create_default_context(cafile=f"{folder}/cert")

    def start(self, uncached: str = "secrets", seconds: float = 25) -> float:
        """Starts the server, and returns the seconds that it took to become ready."""
        flags = f"""--etcd-servers={self.etcd} --bind-address=127.0.0.1 --secure-port={self.port}
            --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24
            --tls-cert-file=cert --tls-private-key-file=key --token-auth-file=tokens --authorization-mode=RBAC
            --service-account-issuer=smoke --service-account-key-file=key --service-account-signing-key-file=key
            --etcd-prefix={self.prefix} --etcd-compaction-interval={self.compaction}s --event-ttl=2s
            --lease-reuse-duration-seconds=1 --watch-cache-sizes={uncached}#0 {os.environ.get("KUBE_FLAGS", "")}"""
        began = time.monotonic()
        with open(f"{self.folder}/log", "a") as log:
            self.process = subprocess.Popen(
                [f"{self.programs}/kube-apiserver", *flags.split()],
                cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )
        until("kube-apiserver is ready", seconds, self.is_ready)
        return time.monotonic() - began

    def is_ready(self) -> bool:
        expect(self.process and self.process.poll() is None, "kube-apiserver exited")
        try:
            return self.open("GET", "/readyz").status == 200
        except OSError:
            return False

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def open(self, method: str, path: str, body: dict[str, Any] | None = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=self.tls, timeout=10)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        connection.request(method, path, json.dumps(body) if body else None, headers)
        return connection.getresponse()

    def call(self, method: str, path: str, body: dict[str, Any] | None = None, status: tuple[int, ...] = (200, 201)) -> Any:
        response = self.open(method, path, body)
        text = response.read()
        expect(response.status in status, f"{method} {path[:90]}: {response.status}, not {status[0]}: {text[:200]!r}")
        return json.loads(text)

    def kubectl(self, words: str) -> str:
        command = f"{self.programs}/kubectl -s https://127.0.0.1:{self.port} --certificate-authority cert --token {self.token} {words}"
        done = subprocess.run(command.split(), cwd=self.folder, env=self.environment, capture_output=True, text=True)
        expect(done.returncode == 0, f"kubectl {words}: {done.stderr.strip()}")
        return done.stdout

    def forget(self) -> None:
        url = urllib.parse.urlsplit(self.etcd)
        if url.scheme == "unix":
            return
        key, end = (base64.b64encode((self.prefix + last).encode()).decode() for last in "/0")
        try:
            connection = http.client.HTTPConnection(url.hostname or "", url.port, timeout=2)
            connection.request("POST", "/v3/kv/deleterange", json.dumps({"key": key, "range_end": end}))
            is_deleted = connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            is_deleted = False
        if not is_deleted:
            print(f"note: the keys under {self.prefix}/ could not be deleted through the JSON gateway")
