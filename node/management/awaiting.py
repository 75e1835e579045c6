"""Lets a coroutine await a script of the core; see node/session/pending_requests.py."""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final

from node.broker.events import INTERNAL_USER
from node.broker.metadata.conditions import Condition, guarded
from node.management.interfaces import Command, UnansweredError
from node.session.pending_requests import NoReply, PendingRequests, Script, Task

NO_QUORUM_TEXT: Final = "no quorum responded; the change may still be applied"
CUT_OFF_TEXT: Final = "this node was cut off from the others; check whether the change was applied"
LOOK_TEXTS: Final = {
    NO_QUORUM_TEXT: "no quorum responded",
    CUT_OFF_TEXT: "this node was cut off from the others",
}
"""The same causes, for a request that changes nothing."""


def run_script[*Args, T](
    requests: PendingRequests,
    script: Callable[[Task, *Args], Generator[None, Any, T]],
    *args: *Args,
    user: str = INTERNAL_USER,
) -> asyncio.Future[T]:
    """The result of a script, its exception, or UnansweredError. It starts at once, and cancelling closes it.

    If it submits anything, the caller must wake the driver.
    """
    result: asyncio.Future[T] = asyncio.get_running_loop().create_future()

    def pass_result(task: Task) -> Script:
        try:
            value = yield from script(task, *args)
        except NoReply as error:
            if not result.cancelled():
                result.set_exception(UnansweredError(NO_QUORUM_TEXT if error.is_expired else CUT_OFF_TEXT))
        except Exception as error:  # the coroutine's owner answers for it
            if result.cancelled():
                raise
            result.set_exception(error)
        else:
            if not result.cancelled():
                result.set_result(value)

    started = requests.run(pass_result, user=user)
    result.add_done_callback(lambda _: started.close())
    return result


class Replies:
    """Of many commands for one group. It costs much less than a `run_script` for each."""

    def __init__(self, requests: PendingRequests, group: int, user: str) -> None:
        self._requests, self._group, self._user = requests, group, user
        self._replies: list[object] = []
        self._unsent: list[tuple[bytes, ...]] = []
        self._pending_count = 0
        self._failure = ""
        self._all_replied = asyncio.Event()

    def add(self, prefix: tuple[bytes, ...], command: Command) -> None:
        task = self._requests.run(self._collect, len(self._replies), user=self._user)
        self._replies.append(None)
        self._pending_count += 1
        self._unsent.append(prefix + command(task.request(self._group, has_deadline=True)))

    def submit(self) -> None:
        """All in one turn, so that they share a round. The caller must wake the driver."""
        for parts in () if self._failure else self._unsent:
            self._requests.node.submit(self._group, parts)
        self._unsent.clear()

    def submit_as_one(self, condition: Condition | None) -> None:
        """Like `submit`, and in one entry, so that no other command comes between them."""
        self._unsent = [guarded(condition, sum(self._unsent, ()))]
        self.submit()

    def _collect(self, _task: Task, number: int) -> Script:
        try:
            self._replies[number] = yield
        except NoReply as error:
            self._failure = NO_QUORUM_TEXT if error.is_expired else CUT_OFF_TEXT
        self._pending_count -= 1
        if not self._pending_count:
            self._all_replied.set()

    async def all(self) -> list[object]:
        """In the order of the commands. Raises UnansweredError."""
        if self._pending_count and not self._failure:
            self._all_replied.clear()
            await self._all_replied.wait()
        if self._failure:
            raise UnansweredError(self._failure)
        return self._replies
