"""Benchmarks of an application's needs. They print figures, and check only the results.

Usage, with a release build of `pbft` on the PATH: tests/application/run --pattern measure.py [-k NAME]
"""

import json
import os
import random
import selectors
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, closing
from statistics import median

from harness import CHECKOUT, WithFolder, eventually
from pbft.client import Client

RUNS = 3
FOLLOWERS = 1000
ENTRIES = 1_000_000
TIMERS = 100_000


class Events(WithFolder):
    def test_delay_at_60_ms(self):
        self.start_devnet("net", "--profile wan --latency 60ms")
        client = Client(self.start_gateway("net/client-0").url)
        arrivals, answers, calls = {}, {}, 100

        def follow(after):
            for call in client.follow(after, topic="t"):
                arrivals[call["number"]] = time.monotonic()
                if len(arrivals) == calls:
                    return

        threading.Thread(target=follow, args=[client.call("caller").number], daemon=True).start()
        for _ in range(calls):
            time.sleep(random.uniform(0, 0.1))
            number = client.call("emit t x").number
            answers[number] = time.monotonic()
        eventually(lambda: len(arrivals) == calls)
        delays = sorted(1000 * (arrivals[number] - answers[number]) for number in answers)
        print(f"\nevent after the answer: median {median(delays):.1f} ms, 90 % {delays[89]:.1f} ms, max {delays[-1]:.1f} ms")
        client.close()


class Rates(WithFolder):
    def rate(self, target, *options):
        report = json.loads(self.pbft(f"bench {target} --duration 3s -o json", *options))
        self.assertEqual(report["errors"], 0)
        return round(report["throughput_ops_per_s"])

    def test_calls_with_keys(self):
        subprocess.run(["go", "build", "-buildvcs=false", "-o", self.folder], cwd=CHECKOUT / "examples/ledger", check=True)
        self.start("Ctrl-C", "devnet --base-port 0 --home ledger-net --service ./ledger")
        url = self.start_gateway("ledger-net/client-0").url
        payments = ["--setup", "open", "--operation", "pay user{key} 0"]
        for _ in range(RUNS):
            direct = self.rate("--home ledger-net/client-1 --overwrite", *payments)
            print(f"\npayments: {direct}/s without a gateway, {self.rate(f'--etcd {url}', *payments)}/s through one, with keys")

    def test_followers(self):
        self.start_devnet("net")
        host, port = self.start_gateway("net/client-0").address.split(":")
        calls = ["--operation", "add {key};emit t{key} x", "--keys", str(FOLLOWERS)]
        for _ in range(RUNS):
            alone = self.rate("--home net/client-1 --overwrite", *calls)
            with ExitStack() as stack:
                streams = stack.enter_context(selectors.DefaultSelector())
                for topic in range(FOLLOWERS):
                    stream = stack.enter_context(socket.create_connection((host, int(port))))
                    stream.sendall(f"GET /v1/calls?topic=t{topic} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
                    self.assertIn(b"200 OK", stream.recv(4096))
                    streams.register(stream, selectors.EVENT_READ)
                received = []
                reader = threading.Thread(target=count_events, args=[streams, received])
                reader.start()
                followed = self.rate("--home net/client-1 --overwrite", *calls)
                reader.join()
            print(f"\ncalls: {alone}/s alone, {followed}/s with {FOLLOWERS} followers, who got {sum(received)} events")


def count_events(streams, received):
    """Reads rarely, so that this process takes little of the cluster's processor time."""
    while ready := streams.select(timeout=2):
        received.append(sum(key.fileobj.recv(1 << 20).count(b"data: ") for key, _ in ready))
        if not any(received[-5:]) and any(received):
            return
        time.sleep(0.2)


class StateFiles(WithFolder):
    def timed(self, line):
        began = time.monotonic()
        with subprocess.Popen(["pbft", *line.split()], cwd=self.folder, stdout=subprocess.DEVNULL) as process:
            _, status, usage = os.wait4(process.pid, 0)
        self.assertEqual(status, 0)
        print(f"{line}: {time.monotonic() - began:.1f} s, {usage.ru_maxrss // 1024} MiB")

    def test_load_and_export(self):
        with (self.folder / "first.jsonl").open("w") as file:
            file.writelines(f'{{"key": "user/{number * 7919 % ENTRIES:011}", "value": "{number:0100}"}}\n' for number in range(ENTRIES))
        began = time.monotonic()
        self.start_devnet("net", "--state first.jsonl")
        print(f"\ndevnet with {ENTRIES} entries: {time.monotonic() - began:.1f} s")
        self.timed("service digest first.jsonl")
        for _ in range(RUNS):
            self.timed("service export state.jsonl --home net/client-0")
        self.assertEqual(self.pbft("service digest first.jsonl"), self.pbft("service digest state.jsonl"))


class Timers(WithFolder):
    def test_timers_that_fall_due_together(self):
        due = time.time() + 10
        lines = (json.dumps({"timer": str(name), "time": int(due * 1e6), "operation": "add ran"}) for name in range(TIMERS))
        (self.folder / "timers.jsonl").write_text("\n".join(lines))
        self.start_devnet("net", "--state timers.jsonl")
        with closing(Client(self.start_gateway("net/client-0").url)) as client:
            self.assertEqual(client.read("get ran"), "absent")
            time.sleep(due - time.time())
            waits, ran = [], None
            while ran != str(TIMERS):
                began = time.monotonic()
                ran = client.call("get ran").result
                waits.append(1000 * (time.monotonic() - began))
            print(f"\n{TIMERS} timers: {time.time() - due:.1f} s; another call: median {median(waits):.0f} ms, max {max(waits):.0f} ms")
            self.assertEqual(client.call("get ran").result, str(TIMERS))
