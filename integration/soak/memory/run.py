"""Plays the scenes in a seeded order beside the steady flows, and reports."""

import asyncio
import contextlib
import itertools
import random
import re
import resource
import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.tables import Table, plain
from integration.cgroups.container import contained
from integration.harness import NotReady, temporary_directory
from integration.soak import flows
from integration.soak.memory.operator import Operator
from integration.soak.memory.scenes import LIMIT_BYTES, MIB, PROTOCOLS, SCENES, Scene
from integration.soak.memory.stage import PATIENCE_S, Failure, Stage, until, while_it_moves
from integration.soak.memory.watch import Watch
from integration.soak.sites import SecureSite

FLOW_RATE = 1
FLOW_SILENCE_S = 60
COUNTS = ("connections", "with TLS", "stalled", "confirmed", "received", "retained")


class Plan(NamedTuple):
    """Each scene is played at least once, and none is cut short. So a run takes somewhat longer than `seconds`."""

    seed: int
    seconds: float
    scenes: Sequence[str]

    def order(self) -> Iterator[str]:
        draw = random.Random(self.seed)
        while True:
            yield from draw.sample(self.scenes, len(self.scenes))


class MemorySoak:
    def __init__(self, stage: Stage, watch: Watch, plan: Plan) -> None:
        self._stage, self._watch, self._plan = stage, watch, plan
        self._operator = Operator(stage, watch)
        self._flows: list[flows.Flow] = []
        self._played: Table = [["scene", "minutes", "peak MiB", "in sockets"]]

    async def run(self) -> None:
        tasks = [asyncio.create_task(each) for each in (self._watch.run(), self._play())]
        try:
            for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                task.result()
        except (Failure, NotReady) as error:
            self._stage.blame(str(error))
        finally:
            for flow in self._flows:
                flow.is_publishing = flow.is_consuming = False
            self._report()

    async def _play(self) -> None:
        await self._start_flows()
        for number, kind in enumerate(self._plan.order(), 1):
            began_s = self._stage.elapsed_s
            if number > len(self._plan.scenes) and began_s >= self._plan.seconds:
                break
            name = f"{kind}{number}"
            self._stage.note(f"scene {name} begins")
            self._watch.begin_scene()
            await SCENES[kind](
                Scene(self._stage, self._operator, self._flows, name=name, seed=self._plan.seed)
            )
            await self._operator.end_alarms({})
            peaks, took_s = self._watch.scene_peaks, self._stage.elapsed_s - began_s
            self._played.append(
                [name, f"{took_s / 60:.1f}", *(str(max(each.values()) // MIB) for each in peaks)]
            )
            self._stage.note(f"scene {name} has ended; its peaks were {peaks}")
        await self._check_flows()

    async def _start_flows(self) -> None:
        site = self._stage.site
        self._flows = flows.declare(site.nodes)
        for flow in self._flows:
            flow.trust, flow.silence_s = site.trust, FLOW_SILENCE_S
            threading.Thread(target=flow.consume, daemon=True).start()
        if not await until(lambda: all(flow.is_subscribed for flow in self._flows)):
            raise Failure("the steady flows have no consumers")
        for flow in self._flows:
            threading.Thread(target=partial(flow.publish, FLOW_RATE), daemon=True).start()

    async def _check_flows(self) -> None:
        for flow in self._flows:
            flow.is_publishing = False
        for flow in self._flows:
            owed = set(range(flow.confirmed))
            if not await while_it_moves(flow.received.__len__, partial(flow.received.issuperset, owed)):
                self._stage.blame(f"{flow.topic} has lost {flow.lost} of {flow.confirmed}")

    def _report(self) -> None:
        stage = self._stage
        protocols = [["protocol", *COUNTS, "MiB confirmed"]] + [
            [
                name,
                *(f"{stage.counts[name][each]:,}" for each in COUNTS),
                f"{stage.counts[name]['bytes'] // MIB:,}",
            ]
            for name in PROTOCOLS
        ]
        steady = [["steady flow", "confirmed", "received", "repeated"]] + [
            [
                f"{each.source} to {each.sink}",
                *(f"{n:,}" for n in (each.confirmed, len(each.received), each.repeated)),
            ]
            for each in self._flows
        ]
        advice = [["alarm", "ended after", "times"]] + [
            [*key, str(count)] for key, count in sorted(self._operator.ended.items())
        ]
        closes = [["refused or closed", "times"]] + [
            [why, str(count)] for why, count in stage.closes.most_common()
        ]
        for table in (self._played, self._table_of_nodes(), advice, protocols, steady, closes):
            if table[1:]:
                stage.write(f"\n{plain(table)}")

    def _table_of_nodes(self) -> Table:
        nodes, peaks = self._stage.site.nodes, self._watch.peaks
        alarms = [Counter(re.findall(r"\balarm (\w+): ", node.log())) for node in nodes]
        return [
            ["", *(node.name for node in nodes)],
            ["kills", *map(str, self._watch.kills().values())],
            [f"peak MiB, of {LIMIT_BYTES // MIB}", *(str(peaks.held[node.name] // MIB) for node in nodes)],
            ["peak MiB in sockets", *(str(peaks.sockets[node.name] // MIB) for node in nodes)],
            *(
                [f"alarms {name}", *(str(each[name]) for each in alarms)]
                for name in sorted(set(itertools.chain(*alarms)))
            ),
        ]


def run_memory_soak(plan: Plan, results: Path) -> int:
    """It needs cgroup v2. The journal, the samples and the nodes' logs grow in `results`. Returns the exit status."""
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    with contextlib.ExitStack() as stack:
        site = SecureSite(stack.enter_context(temporary_directory()))
        containers = stack.enter_context(contained(site.nodes, LIMIT_BYTES))
        stack.callback(site.close)
        stage = Stage(site, stack.enter_context((results / "journal.txt").open("w")))
        stage.note(f"three nodes of {LIMIT_BYTES // MIB} MiB start; seed {plan.seed}")
        for node in site.nodes:
            (log := results.resolve() / f"{node.name}.log").write_text("")
            (node.home / "warren.log").symlink_to(log)
            node.start()
        site.wait_ready(timeout_s=PATIENCE_S)
        watch = Watch(stage, containers, stack.enter_context((results / "memory.csv").open("w")))
        asyncio.run(MemorySoak(stage, watch, plan).run())
        for node in site.nodes:
            if "Traceback" in node.log():
                stage.blame(f"a traceback is in {results}/{node.name}.log")
        verdict = "".join(f"\nFAILED: {fault}" for fault in stage.faults) or "\npassed"
        stage.write(f"{verdict}\nseed {plan.seed}, {stage.elapsed_s / 60:.1f} minutes")
    return 1 if stage.faults else 0
