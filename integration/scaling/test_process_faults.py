"""Single processes of a node die or drain, under clients of every protocol and transport.

TEST_PROCESS_SEEDS="7 8" runs the long test with other seeds. A seed draws the kills and what each client does, but not
how the processes are scheduled. `pytest -s` prints the kills and the counts.
"""

import asyncio
import contextlib
import itertools
import os
import random
import signal
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Node, wait_for
from integration.scaling import queue_drivers
from integration.scaling.all_ports import AllPorts, children, holders, pids_by_name
from integration.scaling.flows import Connection, Flow, Kind, Scene, until
from integration.scaling.ledger import Ledger, Sent
from integration.scaling.load import Load
from node.runtime.processes.child import RESTARTS_MAX
from tests.contract.drivers.stream import StreamDriver

SEEDS = [int(seed) for seed in os.environ.get("TEST_PROCESS_SEEDS", "2").split()]
KINDS = (*[Kind.QUEUE] * 8, *[Kind.SESSION] * 4, *[Kind.STREAM] * 2)
"""A flow for each route, so that even clients which stay cover them all."""
NEWCOMERS_MAX = 400
NEWCOMER_PERIOD_S = 0.15
SHAPES = pytest.mark.parametrize(("nodes", "processes"), [(1, 4), (3, 2)])


@contextlib.contextmanager
def running(directory: Path, nodes: int, processes: int) -> Iterator[AllPorts]:
    with AllPorts(directory, nodes, processes) as cluster:
        cluster.wait_settled()
        yield cluster
        assert [node.log() for node in cluster.nodes if "Traceback" in node.log()] == []


@contextlib.asynccontextmanager
async def flowing(scene: Scene, *, roams: bool) -> AsyncIterator[list[Flow]]:
    """At the end, each confirmed message must have come, in order. Flows that are added are then read too."""
    steady = [Flow(scene, f"flow{number}", kind, roams=roams) for number, kind in enumerate(KINDS)]
    for flow in steady:
        flow.declare()
    flows = list(steady)
    async with asyncio.TaskGroup() as tasks:
        consumers = [tasks.create_task(flow.keep_consuming()) for flow in steady]
        assert await until(lambda: all(flow.is_subscribed for flow in steady))
        publishers = [tasks.create_task(flow.keep_publishing()) for flow in steady]
        await all_flow(steady)
        yield flows
        await all_flow(steady)
        assert await until(lambda: scene.has_served_all_routes), scene.served
        for flow in steady:
            flow.is_publishing = False
        await asyncio.wait(publishers)
        added = [flow for flow in flows[len(steady) :] if flow.ledger.confirmed]
        consumers += [tasks.create_task(flow.keep_consuming()) for flow in added]
        await until(lambda: not any(flow.ledger.missing for flow in flows))
        for consumer in consumers:
            consumer.cancel()
    confirmed = sum(len(flow.ledger.confirmed) for flow in flows)
    print(f"{confirmed} confirmed, {len(added)} new queues, {scene.dialled.total()} connections")
    print(f"cut off: {Counter(reason[:70] for reason in scene.cut_off.values())}")
    assert {flow.name: faults[:5] for flow in flows if (faults := flow.ledger.faults())} == {}


async def all_flow(flows: list[Flow]) -> None:
    """Wait until each consumer has a message that was published from now on."""
    older = {flow: set(flow.ledger.published) for flow in flows}

    def stuck() -> list[str]:
        return [flow.name for flow in flows if older[flow].issuperset(flow.ledger.arrived)]

    assert await until(lambda: not stuck()), f"nothing new comes through {stuck()}"


async def send_newcomers(scene: Scene, flows: list[Flow]) -> None:
    """They come at a steady rate, also while earlier ones wait for a dead process."""
    async with asyncio.TaskGroup() as tasks:
        for number in range(NEWCOMERS_MAX):
            tasks.create_task(declare_and_publish(scene, f"new{number}", flows))
            await asyncio.sleep(NEWCOMER_PERIOD_S)


async def declare_and_publish(scene: Scene, name: str, flows: list[Flow]) -> None:
    """One connection, with a queue or a stream of its own."""
    draw = random.Random(f"{scene.seed} {name}")
    route = scene.draw_route(draw, ("amqp091", "stomp", "stream"), "newcomer")
    drivers = {
        "amqp091": queue_drivers.Amqp091(declares=True),
        "stomp": queue_drivers.Stomp(declares=True),
        "stream": StreamDriver(),
    }
    flow = Flow(scene, name, Kind.STREAM if route.protocol == "stream" else Kind.QUEUE, roams=False)
    flows.append(flow)
    await flow.publish(draw, route, drivers[route.protocol], range(1))


def end_process(node: Node, name: str, how: signal.Signals) -> None:
    """Returns once the supervisor has reaped it."""
    pid = wait_for(lambda: pids_by_name(node).get(name), READY_S_MAX)
    assert pid, f"{name} does not run"
    print(f"{how.name} for {name}")
    os.kill(pid, how)
    assert wait_for(lambda: pid not in children(node), READY_S_MAX)


async def kill_at_random(scene: Scene, flows: list[Flow], kills: int) -> None:
    """A kill may come while the last victim still starts. No process dies so often that its node would stop."""
    draw = random.Random(f"{scene.seed} kills")
    processes = [(node, name) for node in scene.cluster.nodes for name in sorted(pids_by_name(node))]
    for node, name in draw.sample(processes, kills, counts=[RESTARTS_MAX] * len(processes)):
        await asyncio.sleep(draw.uniform(0, 1))
        await asyncio.to_thread(end_process, node, name, signal.SIGKILL)
        if draw.random() < 0.6:
            await all_flow(flows)
    await asyncio.to_thread(scene.cluster.wait_ready)


def check_random_kills(cluster: AllPorts, seed: int, kills: int) -> None:
    """Beside the flows, pika uses plain queues, whose history is checked by stricter rules on redeliveries."""
    scene = Scene(cluster, seed)

    async def run() -> None:
        async with Load(cluster, rate=30), flowing(scene, roams=True) as flows, asyncio.TaskGroup() as tasks:
            assert scene.cut_off == {}
            steady = list(flows)
            newcomers = tasks.create_task(send_newcomers(scene, flows))
            await kill_at_random(scene, steady, kills)
            newcomers.cancel()

    asyncio.run(run())
    assert scene.cut_off


def test_two_kills_lose_and_reorder_nothing(tmp_path: Path) -> None:
    with running(tmp_path, 1, 4) as cluster:
        check_random_kills(cluster, seed=1, kills=2)


@pytest.mark.long
@SHAPES
@pytest.mark.parametrize("seed", SEEDS)
def test_many_kills_lose_and_reorder_nothing(tmp_path: Path, nodes: int, processes: int, seed: int) -> None:
    with running(tmp_path, nodes, processes) as cluster:
        check_random_kills(cluster, seed, kills=6)


def owners(scene: Scene) -> dict[Connection, set[str]]:
    """The process that serves each connection, and the one that has its socket. Only TLS or WebSocket can part them."""
    rows = scene.cluster.nodes[0].api("GET", "connections")
    by_port = {(row["node"], row["peer_port"]): row.get("process") or row["node"] for row in rows}
    held = {node.name: holders(node) for node in scene.cluster.nodes}
    found = {}
    for each in scene.connected:
        serving, holding = by_port.get((each.node.name, each.port)), held[each.node.name].get(each.port)
        if serving and holding:
            found[each] = {serving, holding} if each.route.is_tls or each.route.is_web else {serving}
    return found


def assert_others_stay(scene: Scene, before: dict[Connection, set[str]], gone: set[str]) -> None:
    others = {connection: names for connection, names in before.items() if names.isdisjoint(gone)}
    assert others
    cut_off = [
        (names, each.route, scene.cut_off[each]) for each, names in others.items() if each in scene.cut_off
    ]
    assert cut_off == [], f"the end of {gone} has cost clients of other processes"


@pytest.mark.long
@SHAPES
def test_a_process_that_ends_costs_only_its_own_clients(tmp_path: Path, nodes: int, processes: int) -> None:
    """Each process of the first node in turn, because the first one and the leader of the metadata are special."""

    async def run(scene: Scene) -> None:
        node = scene.cluster.nodes[0]
        signals = itertools.cycle((signal.SIGKILL, signal.SIGTERM))
        async with flowing(scene, roams=False) as flows:
            for name, how in zip(sorted(pids_by_name(node)), signals, strict=False):
                assert await until(lambda: len(owners(scene)) == 2 * len(flows))
                before = owners(scene)
                await asyncio.to_thread(end_process, node, name, how)
                await asyncio.to_thread(scene.cluster.wait_ready)
                await all_flow(flows)
                assert_others_stay(scene, before, {name})
        assert scene.cut_off

    with running(tmp_path, nodes, processes) as cluster:
        asyncio.run(run(Scene(cluster, seed=1)))


@pytest.mark.long
def test_surplus_processes_that_drain_cost_only_their_own_clients(tmp_path: Path) -> None:
    async def run(scene: Scene) -> None:
        (node,) = scene.cluster.nodes
        async with flowing(scene, roams=False) as flows:
            assert await asyncio.to_thread(node.stop) == 0
            node.file.write_text(node.file.read_text().replace("processes = 4", "processes = 2"))
            await asyncio.to_thread(scene.cluster.restart, node)
            seen: dict[Connection, set[str]] = {}
            assert await until(lambda: seen.update(owners(scene)) or len(children(node)) == 2)
            await all_flow(flows)
            assert_others_stay(scene, seen, {"n1+3", "n1+4"})

    with running(tmp_path, 1, 4) as cluster:
        asyncio.run(run(Scene(cluster, seed=1)))


A, B, OPEN, LATER = Sent(0, 0), Sent(0, 1), Sent(0, 2), Sent(1, 3)


@pytest.mark.parametrize(
    ("received", "fault"),
    [
        ([[A, B, OPEN, LATER]], None),
        ([[A, B], [B, LATER, OPEN]], None),
        ([[A, B, LATER]], None),
        ([[A, LATER]], f"{B} was confirmed and is lost"),
        ([[A, LATER], [B]], f"{B} came after {LATER}"),
        ([[A, B, LATER], [B, A]], f"{A} came after {B}"),
        ([[A, B, OPEN, OPEN, LATER]], f"{OPEN} came after {OPEN}"),
        ([[A, B, LATER, Sent(1, 4)]], f"{Sent(1, 4)} was never published"),
    ],
)
def test_the_ledger_finds_each_kind_of_fault(received: list[list[Sent]], fault: str | None) -> None:
    ledger = Ledger({A, B, OPEN, LATER}, {A, B, LATER}, received)
    assert ledger.faults() == ([fault] if fault else [])
