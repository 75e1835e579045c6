"""Carries the holders of a queue across its cutover: its consumers, also cancelled ones, and its getters.

A node cannot tell whether a command would reach the source before the seal. So from its stop on, the holders have a
placeholder for their group: a negative number, under which commands only gather, and no message can be read. The
commands go to the shard that has the queue afterwards. For a holder, the target's log thus continues the source's.

The end of a session names no holder, and would overtake the acks that have gathered. So it waits for them.
"""

from collections.abc import Collection, Iterable
from typing import Protocol

from node.broker.metadata.records import Move
from node.broker.queues.commands import Parts
from node.broker.queues.moves.commands import claim_consumers
from node.broker.queues.moves.locating import decode_places, locate_held
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.delivery.send_limits import ENDED
from node.session.pending_requests import SHELL_PSEUDO_GROUP, PendingRequests


class HoldingSession(Protocol):
    """What a shard knows as one session, such as a channel."""

    def holders_of(self, uid: int) -> dict[int, ClientConsumer | None]:
        """By id. None: a getter, or a consumer that has ended."""

    def join(self, group: int) -> None:
        """The group may hold something for the client from now on."""

    def redirect(self, uid: int, group: int) -> None:
        """Give the holders of a queue another group."""


class Diversion:
    """The holders of one queue on this node.

    Attributes:
        group: their placeholder.
        commands: those that have gathered under it.
        closes: the ends of their `sessions`, each with the arguments of `Diversions.submit_close`.
    """

    __slots__ = ("_consumers", "_windows", "closes", "commands", "group", "move", "sessions", "uid")

    def __init__(self, uid: int, move: Move, sessions: Iterable[tuple[int, HoldingSession]]) -> None:
        self.uid, self.move, self.group = uid, move, SHELL_PSEUDO_GROUP - move.id
        self.commands: list[Parts] = []
        self.closes: list[tuple[Collection[int], int, Parts]] = []
        self.sessions: dict[int, HoldingSession] = {}
        self._consumers: list[ClientConsumer] = []
        self._windows: dict[int, int] = {}  # as the source has them
        for number, session in sessions:
            for holder, consumer in session.holders_of(uid).items():
                self.sessions[number] = session
                self._windows[holder] = 0 if consumer is None else consumer.open_window
                if consumer is not None:
                    self._consumers.append(consumer)

    def join(self, group: int) -> None:
        for session in self.sessions.values():
            session.join(group)

    def redirect(self, group: int) -> None:
        for consumer in self._consumers:  # its session may have let go of it
            consumer.group = group
        for session in self.sessions.values():
            session.redirect(self.uid, group)

    def end_read_ahead(self) -> None:
        """A basic.get on another node may wait for it, and a recall would get no answer."""
        for consumer in self._consumers:
            consumer.withdraw_report()
            if consumer.limits.depth:
                consumer.return_read_ahead(needs_reply=True)

    def claim(self, request_id: int) -> Parts:
        """Make the commands for the target. Their reply precedes its first delivery, and is for `relocate`."""
        unsent = [(each.id, each.read_ahead.next_id) for each in self._consumers if each.read_ahead.count]
        windows = self._windows | {each.id: 0 for each in self._consumers if each.writer is None}
        return locate_held(request_id, self.uid, self.move.id, unsent) + claim_consumers(
            0, self.uid, self.move.id, windows.items()
        )

    def relocate(self, reply: bytes) -> None:
        places = decode_places(reply)
        for consumer in self._consumers:
            if consumer.read_ahead.count and consumer.writer is not None:
                consumer.relocate(places.get(consumer.id, []))

    def resume(self) -> None:
        for consumer in self._consumers:
            if consumer.read_ahead.count or consumer.reads_chunks:  # a local reader buffers nothing
                consumer.flush()


class Diversions:
    """One for each node.

    Attributes:
        sessions: by id, those that may have holders. One may outlast its connection.
    """

    __slots__ = ("_by_group", "_consumers", "_node", "_requests", "sessions")

    def __init__(self, requests: PendingRequests, consumers: Consumers) -> None:
        self._node = requests.node
        self._requests = requests
        self._consumers = consumers
        self._by_group: dict[int, Diversion] = {}
        self.sessions: dict[int, HoldingSession] = {}

    def find(self, uid: int, move: Move) -> Diversion:
        """The present holders of a queue. Nothing changes for them yet."""
        return Diversion(uid, move, self.sessions.items())

    def is_attaching(self, uid: int) -> bool:
        """Whether a new consumer of a queue still waits for the reply of its group."""
        return any(
            each is not None and each.limits.state is not ENDED and each.id not in self._consumers.by_id
            for session in self.sessions.values()
            for each in session.holders_of(uid).values()
        )

    def begin(self, diversion: Diversion) -> None:
        diversion.end_read_ahead()
        self._by_group[diversion.group] = diversion
        diversion.redirect(diversion.group)

    def submit(self, placeholder_group: int, parts: Parts) -> None:
        self._by_group[placeholder_group].commands.append(parts)

    def submit_close(self, sessions: Collection[int], group: int, close: Parts, leaving: Parts = ()) -> None:
        """Submit `close` behind all commands of the holders of these sessions. `leaving` goes before, and at once."""
        for each in self._by_group.values():
            if group in (each.move.source, each.move.target) and not each.sessions.keys().isdisjoint(
                sessions
            ):
                each.closes.append((sessions, group, close))
                close = ()
                break
        if leaving or close:
            self._node.submit(group, leaving + close)

    def send(self, diversion: Diversion, group: int) -> None:
        """Submit the commands that have gathered so far."""
        self._consumers.submit_settlements(diversion.group)
        commands, diversion.commands = diversion.commands, []
        if commands:
            self._requests.redirect(diversion.group, group)
        for parts in commands:
            self._node.submit(group, parts)

    def end(self, diversion: Diversion, group: int) -> None:
        """Go on in the shard that has the queue."""
        self.send(diversion, group)
        del self._by_group[diversion.group]
        diversion.redirect(group)
        for close in diversion.closes:
            self.submit_close(*close)
        diversion.resume()
