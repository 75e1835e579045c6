"""Tells operators what holds the memory of this process, and what frees it."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Container, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.types import Query
from node.command_line import warren_command
from node.control.memory_survey import Survey
from node.management.alarms import backlogs
from node.management.finding import Finding, Text, join_with_commas, mention
from node.management.interfaces import Metric
from node.management.view.node import NodeView
from node.sizes import Holder, Sizes
from node.system import memory
from node.system.cooperative import TIME_SLICE_S, yield_to_loop

LISTED_HOLDERS_MAX: Final = 3
LISTED_SIZE_RATIO_MAX: Final = 10
"""An alarm does not name a holder that has less than one of so many parts of the largest."""
NAME_SIZE_MAX: Final = 100
START_SURVEY_QUEUES_MAX: Final = 5000
"""Queues."""
SURVEY_PAUSE_S_MIN: Final = 1.0
SURVEY_PAUSE_FACTOR: Final = 20
"""After a survey, so many times its work passes before the next. So surveys take a twentieth of the time at most."""
SLICE_S_MAX: Final = 0.025
SURVEY_AGE_S_MAX: Final = 10.0
"""An alarm does not name the holders of an older survey than this, because they may have changed."""
WAIT_S_MAX: Final = 0.5
"""A request gets the last survey if a new one takes longer."""

LABELS_AND_ADVICE: Final = {
    Holder.QUEUES: ("queues", "delete unused queues"),
    Holder.MESSAGE_INDEX: ("the index of messages", "consume or purge messages, or truncate streams"),
    Holder.EXCLUSIVE_MESSAGES: ("messages in exclusive queues", backlogs.GENERAL_REMEDY),
    Holder.DELAYED_MESSAGES: (
        "delayed messages and retries",
        "wait until they are due, or delete them",
    ),
    Holder.DEAD_LETTERS: (
        "dead letters that wait for their targets",
        "bind a queue for them or make room in it, or drop them by changing x-dead-letter-strategy to at-most-once",
    ),
    Holder.ACKED_MESSAGES: (
        "acknowledged messages that are kept for replay",
        "drop them",
    ),
    Holder.KEY_RATES: (
        "keys that have used their delivery rate",
        "raise x-key-delivery-rate, which resets the rates of all keys, in its policy or",
    ),
    Holder.UNACKED_MESSAGES: (
        "unacknowledged messages",
        "lower the prefetch of their consumers, or close these",
    ),
    Holder.CONSUMERS: ("consumers", "cancel consumers, or close their connections"),
    Holder.DEDUP_IDS: ("deduplication ids", "drop the ids, after which a resent message is stored again,"),
    Holder.STORED_OFFSETS: (
        "stored offsets",
        "drop the offsets of readers that have been away for a TIME such as 7d",
    ),
    Holder.PUBLISHER_NAMES: (
        "names of publishers",
        "drop the names of publishers that have been away for a TIME such as 7d",
    ),
    Holder.SUBSCRIBERS: (
        "MQTT sessions and subscriptions",
        (
            "find the clients that will not return with `warren mqtt sessions`, "
            "and delete each session and its messages with `warren mqtt delete session CLIENT`"
        ),
    ),
    Holder.RETAINED_MESSAGES: (
        "retained MQTT messages",
        "find the unused ones with `warren mqtt retained`, and delete each with `warren mqtt delete retained TOPIC`",
    ),
    Holder.BINDINGS: ("exchanges and bindings", "delete unused exchanges and bindings"),
    Holder.DEFINITIONS: (
        "vhosts, users and policies",
        "delete unused vhosts, users, policies and parameters",
    ),
    Holder.AUDIT: (
        "audit records",
        "make sure that all shards have a leader, so that the records are stored",
    ),
    Holder.CONNECTIONS: (
        "connections and channels",
        "find the unused ones with `warren connections`, and close each with `warren connections close NAME`",
    ),
    Holder.TRANSACTIONS: ("open transactions", "commit the transactions, or close their connections"),
    Holder.PUBLISHING: ("messages that are being published", "wait until these messages are stored"),
    Holder.OUTPUT: ("output that clients have not read", "close the connections that do not read"),
    Holder.SOCKETS: ("the buffers of sockets", "close the connections that are blocked or do not read"),
    Holder.ROUTES: ("cached routes", "use fewer routing keys, and delete unused exchanges"),
    Holder.STATISTICS: ("statistics", "delete unused queues and exchanges, or close connections"),
    Holder.TIMELINES: ("trace records", "trace fewer messages, and restart the node to drop its records"),
    Holder.LINKS: ("links and their messages", "pause links, whose messages then wait at their sources,"),
    Holder.LOG: (
        "log entries in caches and on their way",
        "wait until the disk and the other nodes have them",
    ),
    Holder.COPIES: ("snapshots, backups and moving queues", "wait until these copies are complete"),
    Holder.OTHER: ("other state", "restart the node"),
}
"""The name of each holder, and what frees its memory. `_COMMANDS` continues some of these texts."""
_COMMANDS: Final[dict[Holder, Callable[..., str]]] = {
    Holder.DELAYED_MESSAGES: partial(warren_command, "remove --state delayed --all"),
    Holder.ACKED_MESSAGES: partial(warren_command, "replay --drop"),
    Holder.KEY_RATES: partial(warren_command, "queues change", values={"x-key-delivery-rate": "RATE"}),
    Holder.DEDUP_IDS: partial(warren_command, "queues forget-ids"),
    Holder.STORED_OFFSETS: partial(warren_command, "streams forget-offsets --before TIME"),
    Holder.PUBLISHER_NAMES: partial(warren_command, "streams forget-publishers --before TIME"),
    Holder.LINKS: partial(warren_command, "links pause"),
}
"""Each takes the name of one queue or link, and leaves all others alone."""
GENERAL_ADVICE: Final = (
    "consume or purge messages, delete queues, close connections, or give the node more memory"
)

LinkRows = Callable[[], Iterable[Mapping[str, Any]]]
"""Returns the links of this process, as in `/api/links`."""
SubscriberRemedy = Callable[[], Text]
"""Returns what frees the exclusive queue that has most."""


def _any_subscriber() -> Text:
    return Text(backlogs.GENERAL_REMEDY)


class MemoryUse(Query, about="memory"):
    """The `MemoryStatus` of the process with its `age_s`, if it has one yet."""


class HolderUsage(NamedTuple):
    """What one holder has. `queue` has most of it, namely `queue_bytes`; None: the holder is not told by queue."""

    holder: Holder
    name: str
    bytes: int
    advice: str
    vhost: str | None = None
    queue: str | None = None
    queue_bytes: int = 0

    def describe(self) -> Text:
        text = f"{self.name} ({_format_mib(self.bytes)}"
        if self.queue is None or self.vhost is None:
            return Text(f"{text})")
        where = f"queue {self.queue[:NAME_SIZE_MAX]!r} of vhost {self.vhost[:NAME_SIZE_MAX]!r}"
        text += f", {self.queue_bytes * 100 // self.bytes} % of it in "
        return text + mention("queue", where, vhost=self.vhost, name=self.queue) + ")"

    def remedy(self, links: LinkRows, subscriber: SubscriberRemedy = _any_subscriber) -> Text:
        """Like `advice`, which any reader may see, but with the command for the queue or link that holds most."""
        if self.holder is Holder.EXCLUSIVE_MESSAGES:
            return subscriber()
        if (command := _COMMANDS.get(self.holder)) is None:
            return Text(self.advice)
        kind, vhost, name = "queue", self.vhost, self.queue
        if self.holder is Holder.LINKS and (link := _most_blocked(links())) is not None:
            kind, vhost, name = "link", link["vhost"], link["parameter"]
        if vhost is None or name is None or not (line := command(name, vhost=vhost)):
            return Text(self.advice)
        lead = LABELS_AND_ADVICE[self.holder][1]
        return f"{lead} with " + mention(kind, f"`{line}`", vhost=vhost, name=name)


class MemoryStatus(NamedTuple):
    """The result of a survey.

    Args:
        used_bytes: resident without the pages of files, swapped, or charged for sockets. The others add up to it,
            unless they exceed it.
        program_bytes: what the process used before it opened its data.
        freed_bytes: what Python keeps for new objects.
        holders: the largest first. That of delayed messages includes what is kept free for them.
    """

    process: str
    used_bytes: int
    program_bytes: int
    freed_bytes: int
    unexplained_bytes: int
    holders: list[HolderUsage]

    @property
    def largest(self) -> list[HolderUsage]:
        return [
            each
            for each in self.holders[:LISTED_HOLDERS_MAX]
            if each.bytes * LISTED_SIZE_RATIO_MAX >= self.holders[0].bytes
        ]

    def alarm(
        self, shortage: str, links: LinkRows = tuple, subscriber: SubscriberRemedy = _any_subscriber
    ) -> Finding:
        return Finding(
            f"{shortage}; most is held by " + self.holders_text() + ";", self.advice(links, subscriber)
        )

    def holders_text(self) -> Text:
        """It follows "most is held by"."""
        rest = (
            f"the program takes {_format_mib(self.program_bytes)}, and "
            f"{_format_mib(self.unexplained_bytes)} are unexplained"
        )
        return join_with_commas([each.describe() for each in self.largest]) + f"; {rest}"

    def advice(self, links: LinkRows = tuple, subscriber: SubscriberRemedy = _any_subscriber) -> Text:
        advice: list[Text | str] = [each.remedy(links, subscriber) for each in self.largest]
        if self.unexplained_bytes > self.holders[0].bytes:
            advice.append("restart the node to free what is unexplained")
        if self.freed_bytes > self.holders[0].bytes:
            freed = _format_mib(self.freed_bytes)
            advice.append(f"if the alarm stays, restart the node: Python keeps {freed} that were freed")
        return sum([Text() + each + "; " for each in advice], Text()) + "or give the node more memory"


class MemoryHolders:
    """Surveys the process when somebody asks, in the time slices of the event loop.

    Args:
        root: the object from which all state of the process is reached.
        socket_bytes: what its container is charged for socket buffers.

    Attributes:
        last: the newest survey that is complete.
    """

    def __init__(
        self,
        view: NodeView,
        *,
        root: object = None,
        program_bytes: int = 0,
        links: LinkRows = tuple,
        socket_bytes: Callable[[], int] = int,
    ) -> None:
        self._socket_bytes = socket_bytes
        self._links = links
        self._view, self._root, self._program_bytes = view, root or view, program_bytes
        self._task: asyncio.Task[None] | None = None
        self._surveyed_at_s = self._survey_due_s = 0.0
        self.last: MemoryStatus | None = None

    def start(self) -> None:
        """Prepare for the first scrape. A node with many queues has more urgent work, and waits until it is asked."""
        if self._view.metadata.topology.queue_count <= START_SURVEY_QUEUES_MAX:
            self.refresh()

    def refresh(self) -> None:
        """Begin a survey, unless the last one is recent."""
        if (self._task is None or self._task.done()) and time.monotonic() >= self._survey_due_s:
            with suppress(RuntimeError):  # no event loop runs
                self._task = asyncio.get_running_loop().create_task(self._survey())

    def restart(self) -> None:
        """An alarm has begun. One that comes and goes must not keep each survey from its end, so recent ones stay."""
        if time.monotonic() - self._surveyed_at_s > SURVEY_AGE_S_MAX:
            self.last, self._survey_due_s = None, 0.0
        self.refresh()

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def rows(self) -> list[dict[str, Any]]:
        """The last survey with its age, after a short wait for a new one."""
        self.refresh()
        if self._task is not None and not self._task.done():
            await asyncio.wait([self._task], timeout=WAIT_S_MAX)
        if (last := self.last) is None:
            return []
        holders = [each._asdict() for each in last.holders]
        return [last._asdict() | {"holders": holders, "age_s": int(time.monotonic() - self._surveyed_at_s)}]

    async def answer(self, _query: MemoryUse) -> AsyncIterator[list[Any]]:
        yield await self.rows()

    def metric(self) -> Metric:
        """A scrape gets the survey that the scrape before it began."""
        self.refresh()
        sizes: dict[str, int] = {}
        if (last := self.last) is not None:
            sizes = dict.fromkeys(map(str, Holder), 0) | {
                str(each.holder): each.bytes for each in last.holders
            }
            sizes |= {
                "program": last.program_bytes,
                "freed": last.freed_bytes,
                "unexplained": last.unexplained_bytes,
            }
        return Metric.gauge(
            "memory_bytes",
            "Memory by `holder`, as of the scrape before. It includes `program`, `freed` and `unexplained`.",
            [({"holder": holder}, size_bytes) for holder, size_bytes in sizes.items()],
        )

    def alarm(self, shortage: str) -> Finding:
        """The memory alarm, which begins with `shortage`."""
        self.refresh()
        if self.last is None:
            problem = f"{shortage}; the node is still counting what holds it, see `warren status --all`;"
            return Finding(problem, GENERAL_ADVICE)
        return self.last.alarm(shortage, self._links, self._subscriber_remedy)

    def _subscriber_remedy(self) -> Text:
        _, uid = self._view.exclusive_backlogs.heaviest()
        return backlogs.remedy_for(self._view, uid)

    def recent(self) -> Text:
        """What holds most, by the last survey."""
        self.refresh()
        return Text("what the node is still counting") if self.last is None else self.last.holders_text()

    def present(self) -> Text:
        """Like `recent`, after a survey without pauses, if there is memory left for one."""
        with suppress(OSError, MemoryError):
            for _ in self._survey_steps():
                pass
        return self.recent()

    async def _survey(self) -> None:
        """On a busy node, each turn of the event loop is long. With slices of a fixed size, no survey would end."""
        work_s, begun_s, slice_s = 0.0, time.thread_time(), TIME_SLICE_S
        self._survey_due_s = time.monotonic() + SURVEY_PAUSE_S_MIN
        with suppress(OSError, MemoryError):  # no descriptor or no memory is left: the last survey stands
            for _ in self._survey_steps():
                if (paused_s := time.thread_time()) - begun_s >= slice_s:
                    work_s += paused_s - begun_s
                    await yield_to_loop()
                    begun_s = time.thread_time()
                    slice_s = min(max((begun_s - paused_s) / 2, TIME_SLICE_S), SLICE_S_MAX)
        self._survey_due_s = time.monotonic() + max(SURVEY_PAUSE_S_MIN, SURVEY_PAUSE_FACTOR * work_s)

    def _survey_steps(self) -> Iterator[None]:
        view = self._view
        usage, freed_bytes = memory.usage(), memory.free_object_bytes()  # before the survey adds its own
        socket_bytes = self._socket_bytes()
        used_bytes = usage.resident + usage.swapped + socket_bytes
        survey = begin_survey(view, self._root)
        survey.sizes.add(Holder.SOCKETS, socket_bytes)
        yield from survey.steps()
        self._surveyed_at_s = time.monotonic()
        self.last = summarize(
            view,
            survey.sizes,
            used_bytes=used_bytes,
            program_bytes=self._program_bytes,
            freed_bytes=freed_bytes,
        )


def begin_survey(view: NodeView, root: object) -> Survey:
    survey = Survey(root, view.clients.sessions())
    survey.sizes.add(Holder.OUTPUT, view.clients.unread_bytes)  # the event loop has it
    survey.sizes.measure(Holder.QUEUES, *view.queues.values())  # no sample may leave one out
    exclusive = view.exclusive_backlogs
    part, uid = exclusive.heaviest()
    heaviest_bytes = int(part * exclusive.memory_bytes)
    survey.pass_over(exclusive.entries)
    survey.sizes.add(Holder.EXCLUSIVE_MESSAGES, heaviest_bytes, uid=uid)
    survey.sizes.add(Holder.EXCLUSIVE_MESSAGES, exclusive.memory_bytes - heaviest_bytes)
    return survey


def summarize(
    view: NodeView, sizes: Sizes, *, used_bytes: int, program_bytes: int, freed_bytes: int
) -> MemoryStatus:
    unexplained_bytes = max(used_bytes - program_bytes - freed_bytes - sizes.by_holder.total(), 0)
    for uid, size_bytes in view.reservations().items():
        sizes.add(Holder.DELAYED_MESSAGES, size_bytes, uid=uid)
    return MemoryStatus(
        process=view.node_name,
        used_bytes=used_bytes,
        program_bytes=program_bytes,
        freed_bytes=freed_bytes,
        unexplained_bytes=unexplained_bytes,
        holders=[
            _holder_usage(view, holder, size_bytes, *sizes.largest.get(holder, (0, 0)))
            for holder, size_bytes in sizes.by_holder.most_common()
            if size_bytes
        ],
    )


def general_advice(holder: Holder) -> str:
    """What frees a holder. It names no queue or link."""
    advice = LABELS_AND_ADVICE[holder][1]
    return f"{advice} with `{_COMMANDS[holder]('NAME')}`" if holder in _COMMANDS else advice


def _holder_usage(view: NodeView, holder: Holder, size_bytes: int, queue_bytes: int, uid: int) -> HolderUsage:
    name, advice = LABELS_AND_ADVICE[holder][0], general_advice(holder)
    if (record := view.metadata.topology.queue_by_uid(uid)) is None:
        return HolderUsage(holder, name, size_bytes, advice)
    return HolderUsage(holder, name, size_bytes, advice, record.vhost, record.name, queue_bytes)


def _most_blocked(links: Iterable[Mapping[str, Any]]) -> Mapping[str, Any] | None:
    """Of the links that hold messages. One that flows holds them only for a moment."""
    holding = [each for each in links if each["pending"]]
    return max(holding, key=lambda each: (each["stalled_s"], each["pending"]), default=None)


def without_other_vhosts(rows: Iterable[dict[str, Any]], vhosts: Container[str]) -> list[dict[str, Any]]:
    """Each `MemoryStatus`, naming only the queues of these vhosts."""
    unnamed = {"vhost": None, "queue": None, "queue_bytes": 0}
    return [
        row | {"holders": [each if each["vhost"] in vhosts else each | unnamed for each in row["holders"]]}
        for row in rows
    ]


def _format_mib(size_bytes: int) -> str:
    return f"{size_bytes / (1 << 20):.{0 if size_bytes >= 10 << 20 else 1}f} MiB"
