"""The kinds of random runs, each by the name that `python -m tests.sim --workload` takes."""

from collections.abc import Callable
from typing import NamedTuple

from tests.sim import backups, hollowing, recovery
from tests.sim.links.run import LinksRun
from tests.sim.moves import MovingRun
from tests.sim.mqtt.run import MqttRun
from tests.sim.protocols import run as protocols
from tests.sim.run import CALM_EVERY, Report, Run
from tests.sim.streams import run as streams

MODES = ("safety", "liveness")


class Workload(NamedTuple):
    """`run` takes a seed, one of `modes`, and whether to keep the whole trace."""

    about: str
    run: Callable[[int, str, bool], Report]
    modes: tuple[str, ...] = MODES


def _with_hollowing(seed: int, mode: str, keep_trace: bool) -> Report:
    """No run may be calm, because that needs a log of the usual length. So those seeds have fixed members."""
    names = ("fixed", "queues", "gateways", "backups", "streams", "mqtt", "recovery")
    assert len(names) == CALM_EVERY
    with hollowing.eager():
        return WORKLOADS[names[seed % len(names)]].run(seed, mode, keep_trace)


WORKLOADS: dict[str, Workload] = {
    "queues": Workload(
        "every feature of queues, while the members change",
        lambda seed, mode, keep: Run(seed, mode=mode, keep_trace=keep).execute(),
    ),
    "fixed": Workload(
        "the same with fixed members, and denser faults",
        lambda seed, mode, keep: Run(seed, mode=mode, keep_trace=keep, has_fixed_members=True).execute(),
    ),
    "gateways": Workload(
        "five fixed members, so that each shard has two gateways",
        lambda seed, mode, keep: Run(
            seed, mode=mode, keep_trace=keep, has_fixed_members=True, nodes=5
        ).execute(),
    ),
    "mqtt": Workload(
        "MQTT's clients; odd seeds have fixed members",
        lambda seed, mode, keep: MqttRun(seed, mode, keep_trace=keep).execute(),
    ),
    "protocols": Workload(
        "clients of AMQP 1.0 and STOMP; odd seeds have fixed members, and every third moves queues",
        lambda seed, mode, keep: protocols.run(seed, mode, keep_trace=keep),
    ),
    "moves": Workload(
        "queues move all the time; odd seeds have fixed members",
        lambda seed, mode, keep: MovingRun(seed, mode, keep_trace=keep).execute(),
    ),
    "streams": Workload(
        "streams, order by key and replay, with backups; every fifth seed changes its members",
        lambda seed, _, keep: streams.run(seed, keep_trace=keep),
        ("safety",),
    ),
    "links": Workload(
        "a chain of shovels in two clusters",
        lambda seed, _, keep: LinksRun(seed, keep_trace=keep).execute(),
        ("safety",),
    ),
    "backups": Workload(
        "backups during the faults, and their restores",
        lambda seed, _, keep: backups.run(seed, keep_trace=keep),
        ("safety",),
    ),
    "recovery": Workload(
        "a majority is lost, and an operator recovers",
        lambda seed, _, keep: recovery.tell(seed, keep_trace=keep),
        ("safety",),
    ),
    "hollowing": Workload(
        "other workloads in turn, while all old entries are hollowed", _with_hollowing, ("safety",)
    ),
}


class Case(NamedTuple):
    """All that decides the story of a run."""

    workload: str
    mode: str
    seed: int

    def run(self, *, keep_trace: bool = False) -> Report:
        return WORKLOADS[self.workload].run(self.seed, self.mode, keep_trace)

    def __str__(self) -> str:
        return f"--workload {self.workload} --mode {self.mode} --seeds {self.seed}"
