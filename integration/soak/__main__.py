"""python -m integration.soak: mixed traffic with faults, backups and a standby, to find losses and leaks.

Numbered messages flow between all protocols, while other clients and their queues come and go. At the end, the standby
takes over with a backlog. The exit status is 0 if nothing was lost, nothing has grown, the backups are intact, and
no client has failed except around a fault. samples.csv grows during the run; curves.svg is drawn at its end.

With --churn, ten times as many clients come and go for 140 minutes, and so do users, vhosts, streams and subscriptions.
There are no faults, because a restart would hide a leak. The memory of each node must reach a plateau.

With --memory, three nodes of 512 MiB under cgroup v2 get an hour of random loads that push them to their alarms. It
fails on a kill, on a lost message, and on an alarm that its own advice does not end. journal.txt grows during the run.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import TextIO

import lmdb

from bench import machine
from bench.clusters import SCRATCH
from bench.tables import plain
from integration.backup import commands
from integration.cgroups.container import has_cgroup_v2
from integration.cgroups.guest import run_in_guest
from integration.harness import HOST, READY_S_MAX, wait_for
from integration.soak import churn, faults, flows, mqtt_churn, name_churn, plateau, report, samples
from integration.soak.client import TIMEOUT_S, Refused
from integration.soak.curves import MIB, draw
from integration.soak.memory.run import Plan, run_memory_soak
from integration.soak.memory.scenes import SCENES
from integration.soak.sites import Primary, Site, port, succeed, two_sites
from integration.soak.tally import CREATED

USUAL = {"minutes": 90, "rate": 20, "pace": 2}
CHURN = {"minutes": 140, "rate": 1, "pace": 20}
"""Only the second half is judged, and CPython enlarges its table of interned strings just after minute 60."""
MEMORY = {"minutes": 60, "to": Path("bench/results/soak-memory")}
OVERTIME_S_MAX = 3600
"""A guest is ended if the last scene of --memory takes so much longer."""
GUEST_MAPPINGS_MIN = 1 << 18
"""Twice the pages of a node's limit."""
NAMES_PACE_SHARE = 0.05
"""Of the pace, for each scenario of `name_churn`."""
CROWD_S = 7
"""With --churn, the rounds of so long come at once. They share log entries, which saves processor time."""
ACHIEVED_SHARE_MIN = 0.95
"""Of the rounds that the pace asks for. A plateau under less churn proves less."""
SAMPLE_S = 10
PROGRESS_S = 300
BACKLOG_S = 8
"""How long the publishers go on without consumers, before the standby takes over."""
FAULTS_PER_BACKUP = 3
THREADS_MAX = 512
ERRORS_SHOWN = 5


class Soak:
    """One run on clusters that are up. Only a `Primary` gets faults; any other gets the churn of names."""

    def __init__(self, primary: Site, standby: Site, threads: ThreadPoolExecutor, file: TextIO) -> None:
        self._primary, self._standby, self._threads, self._file = primary, standby, threads, file
        self._backups = str(primary.directory / "backups")
        self._flows = flows.declare(primary.nodes)
        self._stop = threading.Event()
        self._began_s = time.monotonic()
        self._calm_from_s = 0.0
        self._errors: Counter[str] = Counter()
        self._achieved: dict[str, float] = {}
        self._has_faults = isinstance(primary, Primary)
        self.samples: list[samples.Sample] = []

    def run(self, seconds: float, fault_s: float, rate: float, pace: float) -> list[str]:
        """Returns what is wrong."""
        try:
            consumers = self._start_consumers()
            assert wait_for(lambda: all(flow.is_subscribed for flow in self._flows), READY_S_MAX)
            publishers = [self._threads.submit(flow.publish, rate) for flow in self._flows]
            churners = self._start_churn(pace)
            clients = [*consumers, *publishers, *churners]
            if isinstance(self._primary, Primary):
                self._disturb(self._primary, seconds, fault_s, clients)
            else:
                while self._elapsed_s() < seconds:
                    self._sample_until(min(self._elapsed_s() + PROGRESS_S, seconds), clients)
                    self._print_progress(f"{self._errors.total()} errors")
            self._stop.set()
            _join(churners)
            print(plain(CREATED.table(self._elapsed_s())), flush=True)
            verdict = [] if self._has_faults else self._judge_plateau()
            succeed(self._primary.nodes[0], "backup", self._backups, "--keep", "2")
            self._switch_with_backlog(consumers, publishers)
        finally:
            self._stop.set()
            for flow in self._flows:
                flow.is_publishing = flow.is_consuming = False
        commands.succeed("backup", "verify", self._backups)
        return verdict + self._report()

    def _start_consumers(self) -> list[Future[None]]:
        return [self._threads.submit(flow.consume) for flow in self._flows]

    def _start_churn(self, pace: float) -> list[Future[None]]:
        amqp, mqtt, stomp, stream = (
            [f"{HOST}:{port(node, protocol)}" for node in self._primary.nodes]
            for protocol in ("amqp091", "mqtt", "stomp", "stream")
        )
        churn.prepare(amqp[0])
        of_amqp = churn.SCENARIOS if self._has_faults else churn.with_small_bodies()
        plays = [
            (scenario, hosts, pace / len(scenarios))
            for scenarios, hosts in ((of_amqp, amqp), (mqtt_churn.Churn(mqtt).scenarios, mqtt))
            for scenario in scenarios
        ]
        if not self._has_faults:
            operator = name_churn.Operator(self._primary.nodes[0].api)
            named = name_churn.scenarios(operator, amqp=amqp, stomp=stomp, stream=stream)
            plays += [(scenario, hosts, pace * NAMES_PACE_SHARE) for scenario, hosts in named]
        return [self._threads.submit(self._play, *each) for each in plays]

    def _play(self, scenario: churn.Scenario, hosts: list[str], rate: float) -> None:
        """Run so many rounds a second, on all nodes in turn. Rounds that are late follow at once."""
        crowd = 1 if self._has_faults or scenario in churn.IN_SEQUENCE else max(1, round(rate * CROWD_S))
        first_s, number = self._elapsed_s(), 0
        while not self._stop.wait(first_s + number / rate - self._elapsed_s()):
            host = hosts[number // crowd % len(hosts)]
            _join(
                [
                    self._threads.submit(self._play_round, scenario, host, number + each)
                    for each in range(crowd)
                ]
            )
            number += crowd
        self._achieved[scenario.__name__] = number / rate / (self._elapsed_s() - first_s)

    def _play_round(self, scenario: churn.Scenario, host: str, number: int) -> None:
        began_s = self._elapsed_s()
        try:
            scenario(host, number)
        except (OSError, Refused) as error:
            if began_s > self._calm_from_s:
                self._count_error(f"{scenario.__name__}: {error}")

    def _count_error(self, text: str) -> None:
        """Show each kind when it first occurs, because the report comes hours later."""
        self._errors[text] += 1
        if self._errors[text] == 1 and len(self._errors) <= ERRORS_SHOWN:
            self._print_progress(text)

    def _disturb(self, primary: Primary, seconds: float, fault_s: float, clients: list[Future[None]]) -> None:
        """Inject the faults. The first of every three is followed by a backup."""
        for number, (fault, node) in enumerate(faults.schedule(primary)):
            self._sample_until(min((number + 0.5) * fault_s, seconds), clients)
            if self._elapsed_s() >= seconds:
                return
            self._calm_from_s = float("inf")
            faults.inject(fault, primary, node)
            self._calm_from_s = self._elapsed_s() + TIMEOUT_S
            if number % FAULTS_PER_BACKUP == 0:
                succeed(self._primary.nodes[number % 2], "backup", self._backups, "--keep", "2")
            self._print_progress(f"{fault.__name__} {node.name}")

    def _print_progress(self, event: str) -> None:
        memory = ", ".join(f"{each.private_bytes / MIB:.0f}" for each in self.samples[-4:])
        confirmed = sum(flow.confirmed for flow in self._flows)
        done = f"{event}; {confirmed:,} confirmed; memory {memory} MiB"
        print(f"{self._elapsed_s() / 60:5.1f} minutes: {done}", flush=True)

    def _sample_until(self, end_s: float, clients: list[Future[None]]) -> None:
        while self._elapsed_s() < end_s:
            _join([each for each in clients if each.done()])
            time_s = int(self._elapsed_s())
            for number, node in enumerate([*self._primary.nodes, *self._standby.nodes], 1):
                assert node.is_running, node.last_words()
                try:
                    self.samples.append(samples.take(node, number, time_s))
                    print(self.samples[-1].line(), file=self._file, flush=True)
                except FileNotFoundError, lmdb.Error:
                    continue
                except TimeoutError:
                    self._count_error(f"the metrics of n{number} have timed out")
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

    def _judge_plateau(self) -> list[str]:
        print(plain(plateau.table(self.samples)))
        nodes_s = sum({each.node: each.cpu_ms for each in self.samples}.values()) / 1000
        nodes, clients = (used_s / self.samples[-1].time_s for used_s in (nodes_s, time.process_time()))
        print(f"the nodes used {nodes:.2f} cores, and the clients {clients:.2f}", flush=True)
        surveyed = range(1, len(self._primary.nodes) + 1)
        return [f"no plateau: {each}" for each in plateau.objections(self.samples, surveyed)] + [
            f"too little churn: {name} has played {share:.0%} of its rounds"
            for name, share in self._achieved.items()
            if share < ACHIEVED_SHARE_MIN
        ]

    def _elapsed_s(self) -> float:
        return time.monotonic() - self._began_s


def _join(futures: list[Future[None]]) -> None:
    for future in futures:
        future.result()


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m integration.soak", description=__doc__)
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--churn", action="store_true", help="ten times the churn, and no faults")
    kind.add_argument("--memory", action="store_true", help="random loads on nodes in small containers")
    parser.add_argument("--seed", type=int, default=1, help="with --memory: it draws the loads (1)")
    parser.add_argument(
        "--scenes", nargs="+", choices=SCENES, default=[*SCENES], help="with --memory: only these"
    )
    parser.add_argument("--minutes", type=float, help="how long (90; with --churn 140; with --memory 60)")
    parser.add_argument("--fault-minutes", type=float, default=10 / 3, help="between two faults (3.3)")
    parser.add_argument("--rate", type=float, help="messages a second of each of six flows (20; 1)")
    parser.add_argument("--pace", type=float, help="passing clients a second of AMQP, and of MQTT (2; 20)")
    parser.add_argument("--to", type=Path, default=Path("bench/results/soak"), help="folder for the results")
    chosen = parser.parse_args()
    parser.set_defaults(**(MEMORY if chosen.memory else CHURN if chosen.churn else USUAL))
    return parser.parse_args()


def _soak_memory(options: argparse.Namespace) -> int:
    seconds = 60 * options.minutes
    if has_cgroup_v2():
        return run_memory_soak(Plan(options.seed, seconds, options.scenes), options.to)
    if int(Path("/proc/sys/vm/max_map_count").read_text()) < GUEST_MAPPINGS_MIN:
        sys.exit(
            "a guest would kill its nodes, because each of their pages may need a mapping of this machine: "
            f"run `sysctl -w vm.max_map_count={GUEST_MAPPINGS_MIN}` first"
        )
    print(f"commit {machine.describe()['commit']}, in a guest; the results are in {options.to}", flush=True)
    command = [sys.executable, "-m", "integration.soak", *sys.argv[1:]]
    return run_in_guest(command, timeout_s=seconds + OVERTIME_S_MAX, writable=[options.to])


def main() -> int:
    options = _parse_options()
    # The clusters must also be stopped on SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    options.to.mkdir(parents=True, exist_ok=True)
    if options.memory:
        return _soak_memory(options)
    about, directory = machine.describe(), Path(tempfile.mkdtemp(prefix="warren-soak-", dir=SCRATCH))
    print(f"commit {about['commit']}, {about['cores']} cores, {about['processor']}", flush=True)
    print(f"data and logs are in {directory}, and stay there after a failure", flush=True)
    with (
        two_sites(directory, Site if options.churn else Primary) as sites,
        (options.to / "samples.csv").open("w") as file,
        ThreadPoolExecutor(THREADS_MAX) as threads,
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
