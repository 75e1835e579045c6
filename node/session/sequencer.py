"""Requests, publishes and acks of a client take effect in the order in which the client sent them.

A request that needs an answer of a group runs as a script. A script is a generator: it submits a question, yields, and
gets the answer. While a script waits, all later events of the client wait behind it.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Generator
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from node.errors import AmqpError
from node.session.flow_control.accounting import EVENT_BYTES

if TYPE_CHECKING:
    from node.session.client import ClientSession

Script = Generator[None, Any, None]
"""A script submits a question, yields, and gets the value of the answer. To refuse the request, it raises AmqpError."""

Kept = TypeVar("Kept")


class Sequencer(ABC, Generic[Kept]):
    """Carries out events one after the other. It gets the answers for the running script (see `Waiter`).

    Args:
        session: the connection from which the events come.
    """

    __slots__ = ("_script", "_ticket", "_waiting", "session")

    def __init__(self, session: "ClientSession") -> None:
        self.session = session
        self._script: Script | None = None
        self._ticket = 0
        self._waiting: deque[Kept] = deque()

    @abstractmethod
    def _dispatch(self, event: Kept) -> None:
        """Carry out an event. All earlier events are done."""

    @abstractmethod
    def fail(self, error: AmqpError) -> None:
        """Handle the error by which a script has refused its request."""

    def handle(self, event: Kept) -> None:
        """Carry out an event of the client, now or when all earlier events are done."""
        if self._script is None:
            self._dispatch(event)
            return
        self.session.charge(EVENT_BYTES)
        self._waiting.append(event)

    @property
    def is_busy(self) -> bool:
        """Whether a script waits for an answer."""
        return self._script is not None

    def run(self, script: Script) -> None:
        """Start a script. It runs until it needs an answer."""
        self._script = script
        self._step(None)

    def request(self, group: int, *, has_deadline: bool = True) -> int:
        """Make a ticket for a question to `group`. The running script must submit the question next.

        The group first hears all acks that wait here, because the answer may depend on them.
        """
        self.session.context.consumers.submit_settlements(group)
        self._ticket = self.session.requests.issue(self, group, has_deadline=has_deadline)
        return self._ticket

    def answered(self, value: object) -> None:
        """Give the running script its answer, and go on with the waiting events."""
        self._step(value)
        while self._waiting and self._script is None:
            self.session.release(EVENT_BYTES)
            self._dispatch(self._waiting.popleft())

    @abstractmethod
    def expired(self) -> None:
        """Handle that the question of the running script got no answer in time."""

    def abandoned(self) -> None:
        """Do nothing: no answer will come, but the connection is about to end anyway."""

    def _step(self, value: object) -> None:
        script = self._script
        assert script is not None, "an answer without a question"
        try:
            script.send(value)
        except StopIteration:
            self._drop_script()
        except AmqpError as error:
            self._drop_script()
            self.fail(error)

    def _drop_script(self) -> None:
        self.session.requests.drop(self._ticket)
        self._script = None
