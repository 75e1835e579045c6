"""The wait for a group to release what it holds for a closing connection or channel."""

from collections.abc import Callable

from node.session.client import ClientSession


class PendingRelease:
    """A pending request without a timeout, which calls `done` on its reply."""

    __slots__ = ("_done", "session")

    def __init__(self, session: ClientSession, done: Callable[[], None]) -> None:
        self.session = session
        self._done = done

    def answered(self, _value: object) -> None:
        self._done()

    def expired(self) -> None:
        """Never called: the protocol core has a deadline for the whole end instead."""
        raise AssertionError

    def abandoned(self) -> None:
        """Do nothing: no answer will come, but the connection is about to be closed anyway."""
