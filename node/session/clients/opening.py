"""The opening of a connection: all that passes before it uses its first queue. handovers.py says what it is for.

A session is a function of its input and of a few results: those of its login and its declarations, and the names that
the node makes up. So another process can build a copy of it from a `Transcript`, whatever its protocol is, and
executes nothing again. The copy is right if it has written the very bytes that the client has got.

Any other effect on a group could not be left out of the copy. It ends the opening, and the connection stays.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Final, NamedTuple

from node.connection.lifecycle import Chunks
from node.session.clients.connection import ClientConnection
from node.session.pending_requests import NoReply, Script, Signal, Task

OPENING_BYTES_MAX: Final = 64 << 10
"""A connection stays if more has passed by the end of a turn, and it uses no queue yet."""
READ_OVERHEAD_BYTES: Final = 128
"""What it takes to keep one read, such as a heartbeat."""

type Step[T] = Generator[None, Any, T]


class Read(NamedTuple):
    """Input, and how much output the client had been sent before it."""

    output_bytes: int
    data: bytes


class Transcript(NamedTuple):
    """`output` lacks the heartbeats. `results` are by the name of their step, oldest first."""

    reads: deque[Read]
    output: bytearray
    results: dict[str, deque[Any]]
    connected_ms: int


class Opening(ABC):
    """What the original of a session and its copy share.

    Attributes:
        output: what the session has written, without heartbeats.
        is_waiting: a request is about to use the first queue, and waits for `decided`.
        decided: the session goes on in this process.
        is_spoilt: no handover can come of it.
        is_shadow: another process stands for the client, so this session counts for nothing.
    """

    __slots__ = ("_heartbeat", "decided", "is_shadow", "is_spoilt", "is_waiting", "output", "transcript")

    def __init__(self, session: ClientConnection, transcript: Transcript, output: bytearray) -> None:
        self._heartbeat = session.core.heartbeat_frame
        self.transcript = transcript
        self.output = output
        self.decided = Signal()
        self.is_waiting = self.is_spoilt = self.is_shadow = False

    def note_input(self, data: bytes) -> None:  # noqa: B027 - a copy has its input already
        """These bytes of the client go to the session next."""

    def note_output(self, chunks: Chunks) -> None:
        for chunk in chunks:
            if chunk is not self._heartbeat:
                self.output += chunk

    @abstractmethod
    def note_effect(self, task: Task | None) -> None:
        """The session is about to change a group, or to do something else that a copy could not."""

    @abstractmethod
    def step[T](self, task: Task, name: str, script: Step[T]) -> Step[T]:
        """The result of a script that only the original runs. It must leave no state in the session."""

    @abstractmethod
    def value[T](self, name: str, made: T) -> T:
        """What the original has made at this point."""

    @abstractmethod
    def await_handover(self, task: Task, group: int) -> Script:
        """A request is about to use a queue of this group. Its script goes on in one process only."""


class Original(Opening):
    """It keeps the transcript.

    Args:
        on_change: it has begun to wait, is spoilt, or has grown too large.

    Attributes:
        process: where the connection should go, once it waits.
    """

    __slots__ = ("_input_bytes", "_on_change", "_recording", "_session", "process")

    def __init__(self, session: ClientConnection, connected_ms: int, on_change: Callable[[], None]) -> None:
        output = bytearray()
        super().__init__(session, Transcript(deque(), output, {}, connected_ms), output)
        self._session = session
        self._on_change = on_change
        self._recording: list[Task] = []  # those that are in a step
        self._input_bytes = self.process = 0

    @property
    def size_bytes(self) -> int:
        return self._input_bytes + len(self.output)

    @property
    def is_complete(self) -> bool:
        """Whether the transcript has the result of each step that has begun."""
        return not (self._recording or self.is_spoilt)

    def note_input(self, data: bytes) -> None:
        if data:
            self.transcript.reads.append(Read(len(self.output), data))
            self._input_bytes += READ_OVERHEAD_BYTES + len(data)
            if self.size_bytes > OPENING_BYTES_MAX:
                self._on_change()

    def forget_input(self) -> None:
        self.transcript.reads.clear()

    def note_effect(self, task: Task | None) -> None:
        if task not in self._recording:
            self._spoil()

    def _spoil(self) -> None:
        self.is_spoilt = True
        self._on_change()

    def step[T](self, task: Task, name: str, script: Step[T]) -> Step[T]:
        if task in self._recording:
            return (yield from script)
        self._recording.append(task)
        try:
            result = yield from script
        except BaseException:
            self._spoil()
            raise
        finally:
            self._recording.remove(task)
        return self.value(name, result)

    def value[T](self, name: str, made: T) -> T:
        self.transcript.results.setdefault(name, deque()).append(made)
        return made

    def await_handover(self, task: Task, group: int) -> Script:
        if task in self._recording:
            return
        if not self.is_waiting:
            self.process = 0 if self.is_spoilt else self._session.node.sibling_with_replica(group)
            if not self.process:
                self._spoil()
                return
            self.is_waiting = True
            self._on_change()
        yield from task.wait(self.decided)


class Copy(Opening):
    """It follows the transcript. A script that leaves it ends there, and spoils the copy."""

    __slots__ = ()

    def __init__(self, session: ClientConnection, transcript: Transcript) -> None:
        super().__init__(session, transcript, bytearray())
        self.is_shadow = True

    def note_effect(self, task: Task | None) -> None:  # noqa: ARG002 - a copy runs no step
        self.is_spoilt = True
        raise NoReply(is_expired=False)

    def step[T](self, task: Task, name: str, script: Step[T]) -> Step[T]:
        script.close()
        if not self.transcript.results.get(name):
            self.note_effect(task)
        yield from ()
        result: T = self.transcript.results[name].popleft()
        return result

    def value[T](self, name: str, made: T) -> T:
        if not self.transcript.results.get(name):
            self.is_spoilt = True
            return made
        result: T = self.transcript.results[name].popleft()
        return result

    def await_handover(self, task: Task, group: int) -> Script:  # noqa: ARG002 - the original has chosen
        self.is_waiting = True
        yield from task.wait(self.decided)
