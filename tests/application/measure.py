"""Benchmarks of an application's needs. They print figures, and check only the results.

Usage, with a release build of `pbft` on the PATH: tests/application/run --pattern measure.py [-k NAME]
SCALE multiplies the numbers of followers, entries, timers and calls.
"""

import json
import os
import random
import selectors
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import islice
from statistics import median

from harness import CHECKOUT, WithFolder, eventually
from pbft.client import Client

RUNS = 3
SCALE = float(os.environ.get("SCALE", "1"))
FOLLOWERS = round(1000 * SCALE)
ENTRIES = round(1_000_000 * SCALE)
TIMERS = round(100_000 * SCALE)
CALLS = round(50_000 * SCALE)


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
        report = json.loads(self.pbft(f"bench {target} --duration 10s -o json", *options))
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


@contextmanager
def timing(name):
    began = time.monotonic()
    yield
    print(f"{name}: {time.monotonic() - began:.2f} s")


class Timed(WithFolder):
    def timed(self, line, *words, output="output"):
        began = time.monotonic()
        with (
            (self.folder / output).open("w") as file,
            subprocess.Popen(["pbft", *line.split(), *words], cwd=self.folder, stdout=file) as process,
        ):
            _, status, usage = os.wait4(process.pid, 0)
        self.assertEqual(status, 0)
        print(f"{line}: {time.monotonic() - began:.2f} s, {usage.ru_maxrss // 1024} MiB")

    def write_state(self, count):
        with (self.folder / "first.jsonl").open("w") as file:
            file.writelines(f'{{"key": "user/{number * 7919 % count:011}", "value": "{number:0100}"}}\n' for number in range(count))


class StateFiles(Timed):
    def test_load_and_export(self):
        self.write_state(ENTRIES)
        with timing(f"\ndevnet with {ENTRIES} entries"):
            self.start_devnet("net", "--state first.jsonl")
        self.timed("service digest first.jsonl")
        self.pbft("status --wait-stable --timeout 60s --home net/client-0")
        self.pbft("snapshot save net/replica-1 backup")
        for _ in range(RUNS):
            self.timed("service export state.jsonl --home net/client-0")
        self.timed("service export saved.jsonl --from backup --genesis net/genesis.toml")
        self.assertEqual(len({self.pbft(f"service digest {name}.jsonl") for name in ("first", "state", "saved")}), 1)
        gateway = self.start_gateway("net/client-0")
        with timing("GET /v1/state"), gateway.request("/v1/state") as response:
            self.assertEqual(sum(part.count(b"\n") for part in iter(lambda: response.read(1 << 20), b"")), ENTRIES + 2)
        with timing("export in Python"), closing(Client(gateway.url)) as client:
            self.assertEqual(sum(1 for _ in client.export()[1]), ENTRIES)


class DistantLoad(Timed):
    def test_load_at_150_ms(self):
        self.write_state(ENTRIES // 4)
        with timing(f"\ndevnet with {ENTRIES // 4} entries at 150 ms"):
            self.start_devnet("net", "--profile wan --latency 150ms --state first.jsonl")


class Feed(Timed):
    def test_reading_and_replaying_past_calls(self):
        self.start_devnet("net")
        self.pbft("service export state.jsonl --home net/client-0")
        self.pbft(f"bench --home net/client-1 --overwrite --fill --keys {CALLS} --warmup 0s --duration 200ms --operation", "add {key};emit t x")
        print()
        self.timed("calls -o json --home net/client-0", output="feed.jsonl")
        calls = (self.folder / "feed.jsonl").read_text().splitlines()
        self.timed("service test --state state.jsonl --feed feed.jsonl --against", self.program, self.program)
        with timing(f"following these {len(calls)} calls in Python"), closing(Client(self.start_gateway("net/client-0").url)) as client:
            *_, last = islice(client.follow(json.loads(calls[0])["number"] - 1), len(calls))
        self.assertEqual(last["number"], json.loads(calls[-1])["number"])


class PythonClient(WithFolder):
    def call_from_threads(self, url, threads, count, operation):
        with closing(Client(url)) as client, ThreadPoolExecutor(threads) as pool:
            began = time.monotonic()
            results = list(pool.map(lambda _: int(client.call(operation).result), range(count)))
        self.assertEqual(sorted(results), list(range(1, count + 1)))
        return round(count / (time.monotonic() - began))

    def test_python_calls_alone_in_threads_and_under_overload(self):
        self.start_devnet("net")
        url = self.start_gateway("net/client-0").url
        print(f"\none thread: {self.call_from_threads(url, 1, 300, 'add a')}/s")
        print(f"64 threads: {self.call_from_threads(url, 64, 6000, 'add b')}/s")
        # The program manages 100 such calls a second, so each call waits for four of this gateway's timeouts.
        impatient = self.start_gateway("net/client-0", "500ms").url
        for name, target in ("without", url), ("with", impatient):
            print(f"200 threads, {name} retries: {self.call_from_threads(target, 200, 1000, f'sleep 10;add {name}')}/s")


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
