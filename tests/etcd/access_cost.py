"""Measures what the checks of access cost: clusters with and without a large policy take turns under the same load."""

import json
import statistics
from collections.abc import Iterator

from clusters import MAX_GATEWAYS, Cluster
from harness import Workspace, output_of, workspace

ACCOUNTS: int = 100
RANGES_PER_ACCOUNT: int = 100
ROUNDS: int = 7
WORKLOADS: dict[str, list[str]] = {"puts": [], "gets": ["--reads=100", "--fill=false"]}


def measure() -> Iterator[str]:
    with workspace() as first, workspace() as second:
        clusters = [Cluster(first, {}), _with_accounts(second)]
        for cluster in clusters:
            _throughput(cluster, "--fill")
        for name, options in WORKLOADS.items():
            rounds = [[_throughput(cluster, *options) for cluster in clusters] for _ in range(ROUNDS)]
            unchecked, checked = (statistics.median(rates) for rates in zip(*rounds))
            ratios = " ".join(f"{ratio:.2f}" for ratio in sorted(after / before for before, after in rounds))
            yield f"{name}: {unchecked:.0f}/s without a policy, {checked:.0f}/s with it; the rounds' ratios are {ratios}"


def _with_accounts(space: Workspace) -> Cluster:
    cluster = Cluster(space, {})
    for number in range(ACCOUNTS):
        # The other ranges share a prefix with the benchmark's keys, so that comparisons do not end at the first byte.
        prefixes = ["key-0", *(f"key-1/{number}/{index}/" for index in range(1, RANGES_PER_ACCOUNT))]
        options = ["--leases=100", "--prefix", *(f"--read-write={prefix}" for prefix in prefixes)]
        if number < MAX_GATEWAYS:
            cluster.create_account(f"account-{number}", number, *options)
        else:
            cluster.change_policy("create", f"account-{number}", "--quota=1MiB", *options)
    return cluster


def _throughput(cluster: Cluster, *options: str) -> float:
    homes = [f"--home={cluster.client_home(number)}" for number in range(MAX_GATEWAYS)]
    output = output_of("pbft", "bench", *homes, "--duration=3s", "--warmup=500ms", "--format=json", *options)
    return float(json.JSONDecoder().raw_decode(output)[0]["throughput_ops_per_s"])
