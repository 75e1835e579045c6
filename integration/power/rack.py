"""Nodes and commands that lose power together, and the record of what they have confirmed.

A cut kills the processes before it shuts their disks down, so none of them sees an error that a real cut would not
show it. Their logs and settings are on another disk.
"""

import contextlib
import itertools
import random
import re
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path

from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPError

from integration import fork_server
from integration.backup.commands import RUN_S_MAX, channel_of, take_all
from integration.harness import PROGRAM, READY_S_MAX, Cluster, Node, NotReady, wait_for
from integration.power.disks import Disk, Watch
from node.storage.restored_store import TRASH

QUEUES = ("first", "second")
SIZES = (10, 900, 9000, 90_000)
REBUILD = re.compile(r".*(?:resyncs|damaged|Traceback).*")
DISCONNECTED = (OSError, HTTPException, AMQPError, AMQPConnectorException)


class PowerIsOff(Exception):
    """Ends the work that a cut has interrupted."""


class Rack(contextlib.ExitStack):
    """Args:
    cuts_max: of those that interrupt one piece of work.
    program: what the nodes and commands run.
    """

    def __init__(self, directory: Path, seed: str, cuts_max: int, program: tuple[str, ...] = PROGRAM) -> None:
        super().__init__()
        self.directory = directory.resolve()
        self.disks: list[Disk] = []
        self.cuts: list[str] = []
        self.confirmed: dict[str, list[bytes]] = {queue: [] for queue in QUEUES}
        self.damaged: Node | None = None  # by the test, so it has to resync
        self.only_at = ""  # a step counts only if its name has this
        self._seed, self._cuts_max, self._program = seed, cuts_max, program
        self._rng = random.Random(seed)
        self._numbers = itertools.count()
        self._nodes: list[Node] = []
        self._processes: list[fork_server.Process] = []
        self._lock = threading.RLock()  # nothing starts while the power goes
        self._is_off = False
        self._seen: set[tuple[str, str]] = set()
        self._steps_left: int | None = None

    def disk(self, place: Path) -> Path:
        self.disks.append(self.enter_context(contextlib.closing(Disk(place))))
        return place

    def cluster(self, name: str, nodes: int, **settings: object) -> Cluster:
        """Its nodes are not started yet."""
        cluster = Cluster(self.directory / name, nodes, {"shards": 2, **settings}, name, is_relayed=False)
        for node in cluster.nodes:
            node.program = self._program
        self.push(cluster)
        for node in cluster.nodes:
            self.disk(node.home / "data")
        self.callback(self._switch_off)
        self._nodes += cluster.nodes
        return cluster

    # -- cuts ------------------------------------------------------------------------------------------

    def interrupt(self, work: Callable[[], object], *, steps: int) -> None:
        """Cut the power during the work, and repeat the work until it ends. Then cut once more.

        `steps` says about how many the work has, so that the cuts spread over all of it.
        """
        for _ in range(self._cuts_max):
            self._steps_left = self._rng.randint(1, max(1, 2 * steps // self._cuts_max))
            if self._attempt(work):
                break
            self._cut_disks(keeps_names=self._rng.random() < 0.3)
        else:
            self.rehearse(work)
        self.cut()

    def rehearse(self, work: Callable[[], object]) -> None:
        """Do work without a cut. Its steps do not count later."""
        self._steps_left = None
        self._attempt(work)

    def cut(self) -> None:
        self.cuts.append("the end")
        self._switch_off()
        self._cut_disks(keeps_names=False)

    def step(self, name: str) -> None:
        """A place where the power may go."""
        with self._lock:
            if self._steps_left and self.only_at in name:
                self._steps_left -= 1
                if not self._steps_left:
                    self.cuts.append(name)
                    self._switch_off()

    def _attempt(self, work: Callable[[], object]) -> bool:
        """False: the power has gone.

        An event is a step unless it has followed the same event on its disk before. So each attempt gets further.
        """
        previous: dict[Disk, str] = {}
        with ThreadPoolExecutor(1) as pool, contextlib.closing(Watch(self.disks)) as watch:
            working = pool.submit(work)
            while not working.done():
                with watch.next_event(0.02) as event:
                    if event is None:
                        continue
                    verb, path = event
                    disk = next(each for each in self.disks if path.is_relative_to(each.place))
                    name = re.sub(r"journal\.\d", "journal", f"{verb} {path.relative_to(self.directory)}")
                    pair, previous[disk] = (previous.get(disk, ""), name), name
                    if pair not in self._seen:
                        self._seen.add(pair)
                        self.step(name)
        self._steps_left = None
        with contextlib.suppress(*((PowerIsOff, *DISCONNECTED) if self._is_off else ())):
            working.result()
        return not self._is_off

    def _switch_off(self) -> None:
        with self._lock:
            self._is_off = True
            for process in self._processes:
                process.kill()
            while self._processes:
                self._processes.pop().wait()

    def _cut_disks(self, *, keeps_names: bool) -> None:
        print(f"{self._seed}: cut at {self.cuts[-1]} ({len(self._seen)} steps on disks so far)")
        for disk in self.disks:
            disk.cut(keeps_names=keeps_names)
        self._is_off = False

    @contextlib.contextmanager
    def _powered(self) -> Iterator[None]:
        with self._lock:
            if self._is_off:
                raise PowerIsOff
            yield

    # -- work ------------------------------------------------------------------------------------------

    def start(self, nodes: list[Node]) -> None:
        with self._powered():
            for node in nodes:
                if not node.is_running:
                    node.start()
                    assert node.process is not None
                    self._processes.append(node.process)

    def stop(self, node: Node) -> None:
        with self._powered():
            process = node.process
            assert process is not None
            process.terminate()
        self.until([], lambda: self._has_ended(process))

    def serve(self, nodes: list[Node]) -> None:
        def is_ready(node: Node) -> bool:
            status = node.status()
            return status["is_ready"] and all(shard["leader"] for shard in status["shards"])

        self.start(nodes)
        self.until(nodes, lambda: all(map(is_ready, nodes)))

    def until(
        self, nodes: list[Node], condition: Callable[[], object], timeout_s: float = READY_S_MAX
    ) -> None:
        """Wait for a condition. The nodes must stay up meanwhile."""

        def is_met() -> object:
            with self._powered():
                for node in nodes:
                    if not node.is_running:
                        raise NotReady(f"{node.name} has ended:\n{node.log()[-2000:]}")
            return condition()

        if not wait_for(is_met, timeout_s):
            raise NotReady(
                "\n".join(f"{node.home}: {node.log()[-1500:]}" for node in self._nodes if node.process)
            )

    def command(self, *arguments: object) -> str:
        """Run `warren`, which must succeed. Returns what it prints."""
        words, file = [str(each) for each in arguments], self.directory / "command.log"
        with self._powered(), file.open("w") as log:
            process = fork_server.start(words, log, log, program=self._program)
            self._processes.append(process)
        self.until([], lambda: self._has_ended(process), RUN_S_MAX)
        assert process.returncode == 0, f"warren {words[0]} has failed: {file.read_text()}"
        return file.read_text()

    def _has_ended(self, process: fork_server.Process) -> bool:
        with self._powered():
            return process.poll() is not None

    def publish(self, node: Node, count: int = 20, *, sizes: tuple[int, ...] = SIZES) -> None:
        with channel_of(node.url) as channel:
            for queue in QUEUES:
                channel.queue_declare(queue, durable=True)
            for number in itertools.islice(self._numbers, count):
                rng = random.Random(f"{self._seed} {number}")
                queue, body = rng.choice(QUEUES), rng.randbytes(rng.choice(sizes))
                channel.basic_publish("", queue, body)
                self.confirmed[queue].append(body)
                if number % 10 == 9:
                    self.step("a confirm")

    def check(self, nodes: list[Node]) -> None:
        """The nodes have all that was confirmed, and no node has ever mistrusted its files."""
        self.serve(nodes)
        lost = 0
        with channel_of(nodes[-1].url) as channel:
            for queue, bodies in self.confirmed.items():
                channel.queue_declare(queue, durable=True)
                lost += len(set(bodies) - set(take_all(channel, queue)))
        rebuilds = [
            line for node in self._nodes if node is not self.damaged for line in REBUILD.findall(node.log())
        ]
        total = sum(map(len, self.confirmed.values()))
        print(f"{self._seed}: {len(self.cuts)} cuts, lost {lost} of {total}, {len(rebuilds)} rebuilds")
        assert total
        assert not lost, f"{lost} confirmed messages are lost"
        assert not rebuilds, f"a node rebuilds: {rebuilds}"
        assert not [path for node in nodes for path in node.home.glob(f"data/{TRASH}")]
