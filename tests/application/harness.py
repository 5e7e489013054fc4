"""Runs a devnet of program.py and its gateways, and checks each response against the OpenAPI file."""

import json
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from itertools import islice
from pathlib import Path

import yaml
from jsonschema import Draft202012Validator

CHECKOUT = Path(__file__).resolve().parents[2]
OPENAPI = yaml.safe_load((CHECKOUT / "docs/reference/calls.openapi.yaml").read_text())
# Only a hung test reaches it.
MAX_WAIT = 60


def eventually(poll):
    deadline = time.monotonic() + MAX_WAIT
    while not (value := poll()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)
    return value


def free_ports(count):
    """Ports below those that the system gives to connections, which are free for TCP and UDP."""

    def is_free(port):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                return False
        return True

    return list(islice(filter(is_free, range(7600, 7900)), count))


def checked(schema, text):
    """Parses JSON that must fit a schema of the OpenAPI file."""
    document = json.loads(text)
    Draft202012Validator({"$ref": f"#/components/schemas/{schema}", "components": OPENAPI["components"]}).validate(document)
    return document


class Gateway:
    def __init__(self, address):
        self.address = address
        self.url = f"http://{address}"

    @contextmanager
    def request(self, target, body=None, headers=None):
        """Gives the response, whose status and type the OpenAPI file must list."""
        method = "GET" if body is None else "POST"
        with closing(HTTPConnection(self.address, timeout=MAX_WAIT)) as connection:
            connection.request(method, target, None if body is None else json.dumps(body), headers or {})
            with connection.getresponse() as response:
                if target.startswith("/v1/"):
                    listed = OPENAPI["paths"][target.partition("?")[0]][method.lower()]["responses"][str(response.status)]
                    assert response.headers.get_content_type() in listed.get("content", ["application/json"])
                yield response

    def post(self, body, headers=None):
        with self.request("/v1/call", body, headers) as response:
            if response.status == 200:
                checked("Request", json.dumps(body))
            return response.status, checked("Answer" if response.status == 200 else "Error", response.read())

    def error(self, target, headers=None):
        with self.request(target, None, headers) as response:
            assert response.status != 200
            return response.status, checked("Error", response.read())["message"]

    def calls(self, query, count, headers=None):
        with self.request(f"/v1/calls?{query}", None, headers) as response:
            assert response.status == 200, response.read()
            data = (line.removeprefix(b"data: ") for line in response if line.startswith(b"data: "))
            return [checked("SettledCall", next(data)) for _ in range(count)]

    def state(self, headers=None):
        with self.request("/v1/state", None, headers) as response:
            return [checked("StateLine", line) for line in response.read().splitlines()]

    def etcd(self, path, body, headers=None):
        with self.request(f"/v3/{path}", body, headers) as response:
            text = response.read()
            assert response.status == 200, text
            return json.loads(text)


class WithFolder(unittest.TestCase):
    """The tests of a class share a folder and the processes that run in it."""

    @classmethod
    def setUpClass(cls):
        cls.folder = Path(tempfile.mkdtemp())
        cls.addClassCleanup(shutil.rmtree, cls.folder)
        shutil.copy(Path(__file__).with_name("program.py"), cls.folder)
        cls.program = f"{sys._base_executable} -B program.py"

    @classmethod
    def run_pbft(cls, line, *words):
        return subprocess.run(["pbft", *line.split(), *words], cwd=cls.folder, capture_output=True, text=True, check=False)

    @classmethod
    def pbft(cls, line, *words):
        outcome = cls.run_pbft(line, *words)
        assert outcome.returncode == 0, outcome
        return outcome.stdout

    @classmethod
    def start(cls, ready, line, *words):
        """Starts a command, and waits for a pattern in its output. Returns the process, the output's file and the match."""
        with tempfile.NamedTemporaryFile(dir=cls.folder, delete=False) as output:
            process = subprocess.Popen(["pbft", *line.split(), *words], cwd=cls.folder, stdout=output, stderr=output)
        cls.addClassCleanup(lambda: (process.terminate(), process.wait()))
        log = Path(output.name)

        def started():
            assert process.poll() is None, log.read_text()
            return re.search(ready, log.read_text())

        return process, log, eventually(started)

    @classmethod
    def start_devnet(cls, home, options=""):
        return cls.start("Ctrl-C", f"devnet --base-port 0 --home {home} {options} --service", cls.program)[:2]

    @classmethod
    def start_gateway(cls, home, timeout="60s"):
        _, _, found = cls.start(r"http://([0-9.:]+)/v1/call", f"gateway --listen 127.0.0.1:0 --timeout {timeout} --home {home}")
        return Gateway(found[1])
