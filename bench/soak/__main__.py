"""python -m bench.soak [--minutes 90]: mixed traffic with faults, backups and a standby, to find losses and leaks.

Numbered messages flow between all protocols, while other clients and their queues come and go. At the end, the standby
takes over with a backlog. The exit status is 0 if nothing was lost, nothing has grown, the backups are intact, and
no client has failed except around a fault. samples.csv grows during the run; curves.svg is drawn at its end.
"""

import argparse
import contextlib
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import TextIO

import lmdb

from bench import machine
from bench.clusters import SCRATCH
from bench.soak import churn, faults, flows, mqtt_churn, report, samples
from bench.soak.client import TIMEOUT_S, Client, Refused
from bench.soak.curves import MIB, draw
from bench.soak.device import Device
from bench.soak.sites import Primary, Site, port, succeed, two_sites
from bench.tables import plain
from integration.backup import commands
from integration.harness import HOST, READY_S_MAX, wait_for

SAMPLE_S = 5
BACKLOG_S = 8
"""How long the publishers go on without consumers, before the standby takes over."""
FAULTS_PER_BACKUP = 3
ERRORS_SHOWN = 5


class Soak:
    """One run on clusters that are up."""

    def __init__(self, primary: Primary, standby: Site, threads: ThreadPoolExecutor, file: TextIO) -> None:
        self._primary, self._standby, self._threads, self._file = primary, standby, threads, file
        self._backups = str(primary.directory / "backups")
        self._flows = flows.declare(primary.nodes)
        self._stop = threading.Event()
        self._began_s = time.monotonic()
        self._calm_from_s = 0.0
        self._errors: Counter[str] = Counter()
        self.samples: list[samples.Sample] = []

    def run(self, seconds: float, fault_s: float, rate: float, pace: float) -> list[str]:
        """Returns what is wrong."""
        try:
            consumers = self._start_consumers()
            assert wait_for(lambda: all(flow.is_subscribed for flow in self._flows), READY_S_MAX)
            publishers = [self._threads.submit(flow.publish, rate) for flow in self._flows]
            churners = self._start_churn(pace)
            self._disturb(seconds, fault_s, [*consumers, *publishers, *churners])
            self._stop.set()
            _join(churners)
            self._switch_with_backlog(consumers, publishers)
        finally:
            self._stop.set()
            for flow in self._flows:
                flow.is_publishing = flow.is_consuming = False
        commands.succeed("backup", "verify", self._backups)
        return self._report()

    def _start_consumers(self) -> list[Future[None]]:
        return [self._threads.submit(flow.consume) for flow in self._flows]

    def _start_churn(self, pace: float) -> list[Future[None]]:
        amqp, mqtt = (
            [f"{HOST}:{port(node, protocol)}" for node in self._primary.nodes]
            for protocol in ("amqp091", "mqtt")
        )
        churn.prepare(amqp[0])
        return [
            self._threads.submit(self._play, churn.SCENARIOS, amqp, pace),
            self._threads.submit(self._play, mqtt_churn.Churn(mqtt).scenarios, mqtt, pace),
        ]

    def _play(self, scenarios: Sequence[churn.Scenario], hosts: list[str], pace: float) -> None:
        """Run scenarios on all nodes in turn."""
        number = 0
        while not self._stop.wait(1 / pace):
            round_, turn = divmod(number, len(scenarios))
            began_s = self._elapsed_s()
            try:
                scenarios[turn](hosts[round_ % len(hosts)], round_)
            except (OSError, Refused) as error:
                if began_s > self._calm_from_s:
                    self._errors[f"{scenarios[turn].__name__}: {error}"] += 1
            number += 1

    def _disturb(self, seconds: float, fault_s: float, clients: list[Future[None]]) -> None:
        """Inject the faults. The first of every three is followed by a backup."""
        for number, (fault, node) in enumerate(faults.schedule(self._primary)):
            self._sample_until(min((number + 0.5) * fault_s, seconds), clients)
            if self._elapsed_s() >= seconds:
                return
            self._calm_from_s = float("inf")
            faults.inject(fault, self._primary, node)
            self._calm_from_s = self._elapsed_s() + TIMEOUT_S
            if number % FAULTS_PER_BACKUP == 0:
                succeed(self._primary.nodes[number % 2], "backup", self._backups, "--keep", "2")
            memory = ", ".join(f"{each.private_bytes / MIB:.0f}" for each in self.samples[-4:])
            confirmed = sum(flow.confirmed for flow in self._flows)
            done = f"{fault.__name__} {node.name}; {confirmed:,} confirmed; memory {memory} MiB"
            print(f"{self._elapsed_s() / 60:5.1f} minutes: {done}", flush=True)

    def _sample_until(self, end_s: float, clients: list[Future[None]]) -> None:
        while self._elapsed_s() < end_s:
            _join([each for each in clients if each.done()])
            time_s = int(self._elapsed_s())
            for number, node in enumerate([*self._primary.nodes, *self._standby.nodes], 1):
                assert node.is_running, node.last_words()
                with contextlib.suppress(FileNotFoundError, lmdb.Error):
                    self.samples.append(samples.take(node, number, time_s))
                    print(self.samples[-1].line(), file=self._file, flush=True)
            time.sleep(SAMPLE_S)

    def _switch_with_backlog(self, consumers: list[Future[None]], publishers: list[Future[None]]) -> None:
        for flow in self._flows:
            flow.is_consuming = False
        _join(consumers)
        time.sleep(BACKLOG_S)
        for flow in self._flows:
            flow.is_publishing = False
        _join(publishers)
        print(f"the standby takes over with {sum(flow.lost for flow in self._flows):,} waiting", flush=True)
        succeed(self._standby.nodes[0], "standby", "promote")
        for flow in self._flows:
            flow.nodes, flow.is_consuming = self._standby.nodes, True
        self._start_consumers()
        wait_for(lambda: not any(flow.lost for flow in self._flows), READY_S_MAX, every_s=1)

    def _report(self) -> list[str]:
        latencies = [
            (at_s - self._began_s, took_s) for flow in self._flows for at_s, took_s in flow.latencies
        ]
        print(plain(report.table(self.samples, latencies)))
        print(f"{Client.count:,} AMQP and {Device.count:,} MQTT connections came and went")
        for flow in self._flows:
            counts = f"confirmed {flow.confirmed:,}, lost {flow.lost}, repeated {flow.repeated}"
            print(f"{flow.topic}, {flow.source} to {flow.sink}: {counts}")
        nodes = [*self._primary.nodes, *self._standby.nodes]
        return [
            *(f"{flow.topic} has lost {flow.lost} of {flow.confirmed}" for flow in self._flows if flow.lost),
            *(f"{flow.topic} has carried nothing" for flow in self._flows if not flow.confirmed),
            *(f"not flat: {each}" for each in report.growth(self.samples)),
            *(f"{count} times: {text}" for text, count in self._errors.most_common(ERRORS_SHOWN)),
            *(f"a traceback is in {node.home}/warren.log" for node in nodes if "Traceback" in node.log()),
        ]

    def _elapsed_s(self) -> float:
        return time.monotonic() - self._began_s


def _join(futures: list[Future[None]]) -> None:
    for future in futures:
        future.result()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=90, help="how long (90)")
    parser.add_argument("--fault-minutes", type=float, default=10 / 3, help="between two faults (3.3)")
    parser.add_argument("--rate", type=float, default=20, help="messages a second of each of six flows (20)")
    parser.add_argument(
        "--pace", type=float, default=2.0, help="passing clients a second of AMQP, and of MQTT (2)"
    )
    parser.add_argument("--to", type=Path, default=Path("bench/results/soak"), help="folder for the results")
    options = parser.parse_args()
    # The clusters must also be stopped on SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options.to.mkdir(parents=True, exist_ok=True)
    about, directory = machine.describe(), Path(tempfile.mkdtemp(prefix="warren-soak-", dir=SCRATCH))
    print(f"commit {about['commit']}, {about['cores']} cores, {about['processor']}", flush=True)
    print(f"data and logs are in {directory}, and stay there after a failure", flush=True)
    with (
        two_sites(directory) as sites,
        (options.to / "samples.csv").open("w") as file,
        ThreadPoolExecutor(32) as threads,
    ):
        print(samples.Sample.header(), file=file)
        soak = Soak(*sites, threads, file)
        wrong = soak.run(60 * options.minutes, 60 * options.fault_minutes, options.rate, options.pace)
    (options.to / "curves.svg").write_text(draw(soak.samples))
    for line in wrong:
        print(f"soak: {line}", file=sys.stderr)
    if not wrong:
        shutil.rmtree(directory)
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
