"""Lets a coroutine await a script of the core; see node/session/pending_requests.py."""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final

from node.broker.events import INTERNAL_USER
from node.core import NodeCore
from node.management.interfaces import UnansweredError
from node.session.pending_requests import Args, NoReply, Script, T, Task

NO_QUORUM: Final = "no quorum responded; the change may still be applied"
CUT_OFF: Final = "this node was cut off from the others; check whether the change was applied"


def run_script(
    core: NodeCore,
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
                result.set_exception(UnansweredError(NO_QUORUM if error.is_expired else CUT_OFF))
        except Exception as error:  # the coroutine's owner answers for it
            if result.cancelled():
                raise
            result.set_exception(error)
        else:
            if not result.cancelled():
                result.set_result(value)

    started = core.frontend.context.requests.run(pass_result, user=user)
    result.add_done_callback(lambda _: started.close())
    return result


async def await_readable(core: NodeCore) -> None:
    """Wait until a read that has raised `ReadPending` may succeed."""
    await run_script(core, Task.wait, core.frontend.context.requests.readable)
