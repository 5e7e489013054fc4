"""Callers, keys, the feed and the state, through gateways of several accounts and beside a liar."""

import json
import shutil
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import islice

from harness import CHECKOUT, OPENAPI, WithFolder, eventually
from openapi_spec_validator import validate
from pbft import Failed, Refused
from pbft.client import Client, GatewayError, Gone, NoAnswer


class Gateways(WithFolder):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start_devnet("net", "--byzantine 3=wrong-replier")
        for home in "alpha", "alpha-2", "beta", "gamma", "gamma-2":
            (cls.folder / f"{home}.toml").write_text(cls.pbft(f"keygen --output {home} --join net/client-0"))
        for name, keys in ("alpha", "--key alpha-2.toml"), ("beta", ""), ("gamma", "--key gamma-2.toml"):
            cls.pbft(f"account create {name} --key {name}.toml {keys} --read {name}/ --home net/operator")
        cls.alpha, cls.alpha_2, cls.beta, cls.gamma, cls.auditor = map(cls.start_gateway, ["alpha", "alpha-2", "beta", "gamma", "net/client-1"])

    def client(self, gateway, **options):
        client = Client(gateway.url, **options)
        self.addCleanup(client.close)
        return client

    def test_the_openapi_file_is_valid(self):
        validate(OPENAPI)

    def test_every_key_of_an_account_calls_under_its_name(self):
        for gateway in self.alpha, self.alpha_2:
            client = self.client(gateway)
            self.assertEqual([client.call("caller").result, client.read("caller")], ["alpha None alpha+beta+gamma"] * 2)

    def test_a_key_runs_once_at_all_gateways_of_its_account(self):
        def add(gateway, headers, operation="add once;long"):
            return gateway.post({"operation": operation}, headers)

        self.assertEqual(add(self.alpha, {})[0], 400)
        attempts = [(self.alpha, {"Idempotency-Key": '"k"'}), (self.alpha_2, {"X-Idempotency-Key": "k"})] * 4
        with ThreadPoolExecutor(8) as pool:
            answers = list(pool.map(lambda attempt: add(*attempt), attempts))
        self.assertEqual(answers, [(200, {"ok": True, "result": "1," + "x" * 1000, "number": answers[0][1]["number"]})] * 8)
        self.assertEqual(add(self.alpha_2, {"Idempotency-Key": "k"}, "add other")[0], 422)
        self.assertEqual(add(self.beta, {"Idempotency-Key": "k"}, "add once")[1]["result"], "2")
        self.assertEqual(list(self.folder.glob("*/idempotency-keys*")), [])

    def test_a_number_is_a_key_of_the_client(self):
        client = self.client(self.alpha)
        self.assertEqual([client.call("add numbered", key=key).result for key in (17, "17", 18)], ["1", "1", "2"])

    def test_a_refusal_and_a_failure_differ(self):
        client = self.client(self.alpha)
        self.assertRaisesRegex(Refused, "^unknown operation$", client.call, "what")
        self.assertRaisesRegex(Refused, "^the operation is not a read$", client.read, "add never")
        self.assertRaises(Failed, client.call, "fail")
        self.assertEqual(self.alpha.post({"operation": "fail", "read": True})[1]["failed"], True)

    def test_a_retry_can_fetch_a_receipt_that_both_verifiers_read(self):
        client = self.client(self.beta)
        first = client.call("add proven", key="proof")
        answer = self.beta.post({"operation": "add proven", "receipt": True}, {"Idempotency-Key": "proof"})[1]
        (self.folder / "receipt").write_text(answer["receipt"])
        shown = self.pbft("receipt verify receipt --genesis net/genesis.toml")
        self.assertIn(f'request: call "add proven"\n  result:  "1" (call {first.number})', shown)
        script = [sys.executable, CHECKOUT / "deploy/verify_receipt.py", "receipt", "--genesis", "net/genesis.toml"]
        shown = subprocess.run(script, cwd=self.folder, capture_output=True, text=True, check=True).stdout
        self.assertIn(f"call 'add proven': the result was '1' (call {first.number})", shown)

    def test_the_client_repeats_a_call_whose_answer_is_lost(self):
        host, port = self.alpha.address.split(":")

        def drop_the_first_answer(listener):
            for is_first in True, False:
                with listener.accept()[0] as caller, socket.create_connection((host, int(port))) as gateway:
                    request = b""
                    while not request.endswith(b"}"):
                        request += caller.recv(4096)
                    gateway.sendall(request.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
                    answer = b"".join(iter(lambda: gateway.recv(4096), b""))
                    caller.sendall(answer[:-5] if is_first else answer)

        with socket.create_server(("127.0.0.1", 0)) as listener:
            threading.Thread(target=drop_the_first_answer, args=[listener], daemon=True).start()
            url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            with closing(Client(url)) as client:
                self.assertEqual(client.call("add lost").result, "1")
            with self.assertRaises(NoAnswer) as raised:
                Client(url, timeout=0.1).call("add lost", key="mine")
        self.assertEqual((raised.exception.key, self.client(self.alpha).read("get lost")), ("mine", "1"))

    def test_the_feed_shows_each_account_only_what_it_may_read(self):
        alpha = self.client(self.alpha)
        operation = "add alpha/a;add beta/a;add hidden;emit alpha/news x;emit beta/news y;schedule far 9999 add z"
        number = alpha.call(operation).number
        self.assertRaises(Refused, alpha.call, "secret")
        self.client(self.beta).call("emit beta/news z")
        after = f"after={number - 1}"

        whole, refused = self.auditor.calls(after, 2)
        events = [{"topic": "alpha/news", "text": "x"}, {"topic": "beta/news", "text": "y"}]
        call = {"number": number, "time": whole["time"], "version": 1, "account": "alpha", "client": whole["client"]}
        call |= {"operation": operation, "result": "1,1,1"}
        timers = {"far": {"time": whole["time"] + 9999_000_000, "operation": "add z"}}
        self.assertEqual(whole, call | {"writes": {"alpha/a": "1", "beta/a": "1", "hidden": "1"}, "events": events, "timers": timers})
        self.assertEqual((refused["operation"], refused["refused"]), ("secret", "unknown operation"))
        self.assertEqual(self.alpha_2.calls(after, 2), [call | {"writes": {"alpha/a": "1"}, "events": events[:1]}, refused])

        first, own = self.beta.calls(after, 2)
        self.assertEqual(first, {"number": number, "time": whole["time"], "writes": {"beta/a": "1"}, "events": events[1:]})
        self.assertEqual((own["number"], own["account"]), (number + 2, "beta"))
        printed = self.pbft(f"calls --after {number - 1} -o json --home beta")
        self.assertEqual(list(map(json.loads, printed.splitlines())), [first, own])

        resumed = self.beta.calls(f"{after}&topic=beta/news", 1, {"Last-Event-ID": str(number)})
        self.assertEqual([(call["number"], call["events"]) for call in resumed], [(number + 2, own["events"])])
        self.assertEqual(self.beta.error("/v1/calls?topic=alpha/news")[0], 403)
        self.assertEqual(self.beta.error("/v1/calls?after=99999")[0], 400)
        self.assertEqual({line.get("key", "beta/")[:5] for line in self.beta.state()}, {"beta/"})
        self.assertEqual(self.beta.state()[0], {"number": number + 2, "version": 1, "partial": True})

    def test_a_follower_gets_a_timer_without_any_client(self):
        client = self.client(self.alpha)
        number = client.call("schedule soon 1 emit alpha/bell rung").number
        with closing(client.follow(number - 1)) as feed:
            scheduled, rung = islice(feed, 2)
        self.assertEqual(rung["events"], [{"topic": "alpha/bell", "text": "rung"}])
        self.assertGreaterEqual(rung["time"], scheduled["time"] + 1_000_000)

    def test_a_follower_that_has_left_the_history_continues_from_an_export(self):
        client = self.client(self.alpha)
        first, _, last = (client.call("add alpha/gap").number for _ in range(3))
        self.pbft(f"compact {last} --home net/client-0")
        eventually(lambda: self.run_pbft(f"calls --after {first} --home alpha").returncode == 4)
        self.assertRaises(Gone, next, client.follow(first))
        self.assertEqual(self.alpha.error(f"/v1/calls?after={first}")[0], 410)
        number, entries = client.export()
        client.call("add alpha/gap")
        self.assertEqual(dict(entries)["alpha/gap"], "3")
        with closing(client.follow(number)) as feed:
            self.assertEqual(next(feed)["writes"], {"alpha/gap": "4"})

    def test_a_user_calls_under_its_name_and_sees_only_its_own_calls(self):
        for name in "root", "ann", "bob":
            self.gamma.etcd("auth/user/add", {"name": name, "password": f"{name}-secret"})
        self.gamma.etcd("auth/user/grant", {"user": "root", "role": "root"})
        self.gamma.etcd("auth/enable", {})
        root, ann, bob = (self.client(self.gamma, login=(name, f"{name}-secret")) for name in ("root", "ann", "bob"))
        answers = [client.call("caller;add gamma/a", key="same") for client in (bob, ann)]
        self.assertEqual([answer.result for answer in answers], ["gamma bob alpha+beta+gamma,1", "gamma ann alpha+beta+gamma,2"])
        with closing(ann.follow(answers[0].number - 1)) as own, closing(root.follow(answers[0].number - 1)) as every:
            seen = [(call["user"], call["writes"]) for call in (next(own), next(every))]
        self.assertEqual(seen, [("ann", {}), ("bob", {"gamma/a": "1"})])
        self.assertRaisesRegex(Refused, "^the operation is not UTF-8$", ann.read, "refuse the operation is not UTF-8")
        shutil.copy(self.folder / "gamma/keys/gateway.secret", self.folder / "gamma-2/keys")
        self.start("Serving calls", "gateway --listen-client-urls unix://gamma.sock --home gamma-2")
        with closing(Client(f"unix://{self.folder}/gamma.sock", login=("ann", "ann-secret"))) as on_socket:
            self.assertEqual(on_socket.call("caller;add gamma/a", key="same"), answers[1])
        self.assertEqual(self.gamma.post({"operation": "caller"}, {"Idempotency-Key": "a"})[0], 401)
        self.assertEqual(self.gamma.post({"operation": "caller", "read": True})[0], 401)
        self.assertEqual([self.gamma.error(path)[0] for path in ("/v1/calls", "/v1/state")], [401, 401])
        self.assertRaises(GatewayError, self.client(self.gamma, login=("ann", "wrong")).read, "caller")

        # Without its user, this retry would have a key of its own.
        token = self.gamma.etcd("auth/authenticate", {"name": "root", "password": "root-secret"})["token"]
        self.gamma.etcd("auth/disable", {}, {"Authorization": token})
        with self.assertRaises(GatewayError) as raised:
            ann.call("caller;add gamma/a", key="same")
        self.assertEqual((raised.exception.key, self.client(self.gamma).read("get gamma/a")), ("same", "2"))
