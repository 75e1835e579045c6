"""Requests, publishes and acks of a client take effect in the order in which the client sent them.

A request that needs a reply from a group runs as a script, which refuses it by raising AmqpError. While a script
waits, all later events of the client wait behind it.
"""

from abc import abstractmethod
from collections import deque
from typing import ClassVar

from node.errors import AmqpError
from node.session.clients.client import ClientSession
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.pending_requests import Task


class Sequencer[Event](Task):
    """Executes a client's events one after the other, each at once or by `run`."""

    __slots__ = ("_request_id", "_waiting")

    session: ClientSession
    barriers_expire: ClassVar = True
    has_deadlines = True
    """False: its requests wait for as long as the connection lasts."""

    def __init__(self, session: ClientSession) -> None:
        super().__init__(session.requests, session)
        self._request_id = 0
        self._waiting: deque[Event] | tuple[()] = ()  # an empty deque takes as much as a session

    @abstractmethod
    def _dispatch(self, event: Event) -> None:
        """Execute an event. All earlier events are done."""

    @abstractmethod
    def fail(self, error: AmqpError) -> None:
        """Handle the error by which a script has refused its request."""

    def handle(self, event: Event) -> None:
        """Execute an event of the client, now or when all earlier events are done."""
        if self.script is None:
            self._dispatch(event)
            return
        self.session.charge(self._waiting_bytes(event))
        self._line().append(event)

    def _line(self) -> deque[Event]:
        """The waiting events, for adding one."""
        if not self._waiting:
            self._waiting = deque()
        return self._waiting

    def _waiting_bytes(self, _event: Event) -> int:
        """What an event is charged while it waits."""
        return EVENT_BYTES

    def request(self, group: int, *, has_deadline: bool = True) -> int:
        self.session.note_effect(self)
        return self._open_request(group, has_deadline=has_deadline)

    def _open_request(self, group: int, *, has_deadline: bool) -> int:
        """Batched acks for the group are submitted first, because the reply may depend on them."""
        self.session.context.consumers.submit_settlements(group)
        self._request_id = self.requests.issue(self, group, has_deadline=has_deadline and self.has_deadlines)
        return self._request_id

    def answered(self, value: object, error: Exception | None = None) -> None:
        """Resume the running script, then execute the waiting events."""
        self.step(value, error)
        try:
            while self._waiting and self.script is None:
                self.session.release(self._waiting_bytes(self._waiting[0]))
                event = self._waiting.popleft()
                self._waiting = self._waiting or ()
                self._dispatch(event)
        except Exception as fault:  # noqa: BLE001 - another client's work may have resumed this one
            self.requests.faults.contain(self.owner, fault)

    @abstractmethod
    def expired(self) -> None:
        """The request of the running script has timed out."""

    def abandoned(self) -> None:
        """Do nothing: the end of the connection decides what becomes of the script."""

    def drop_all(self) -> list[Event]:
        """Give up the running script and the waiting events. Returns these events."""
        self._drop_script()
        dropped = list(self._waiting)
        self._waiting = ()
        self.session.release(sum(map(self._waiting_bytes, dropped)))
        return dropped

    def _drop_script(self) -> None:
        self.requests.drop(self._request_id)
        self.script = None  # the last reference: this closes the script, and so ends its wait for a signal
