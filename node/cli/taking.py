"""Takes messages out of a queue. Each is acked only after it was written, so a failure can at worst repeat it."""

import json
import os
import stat
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from http.client import HTTPException, HTTPResponse
from typing import Final

from node.cli.api_client import ApiClient
from node.cli.http_client import NotFound, RequestError
from node.cli.output import Item, format_count

EMPTY_QUEUE_POLL_S: Final = 0.5
"""The API cannot wait for a message."""


class Taker:
    """`write` puts one message on standard output, and flushes it. `count` is how many were written."""

    def __init__(self, api: ApiClient, vhost: str, queue: str, write: Callable[[Item], None]) -> None:
        self._api = api
        self._path = ("queues", vhost, queue, "deliveries")
        self._write = write
        self.count = 0

    def take(self, count_max: int | None, *, waits: bool) -> None:
        """Ends after `count_max` messages, or when none is ready, unless it `waits`."""
        while self.count != count_max:
            # A pipe accepts what its reader never reads, as with `| head -1`. So the batches begin small.
            wanted = max(self.count, 1)
            if count_max is not None:
                wanted = min(wanted, count_max - self.count)
            if not self._take_batch(wanted):
                if not waits:
                    return
                time.sleep(EMPTY_QUEUE_POLL_S)

    def _take_batch(self, wanted: int) -> bool:
        """Returns whether the queue had a message."""
        with ExitStack() as stack:
            response = self._open(stack, wanted)
            delivery = json.loads(response.readline())
            if not delivery["messages"]:
                return False
            failure = self._write_and_ack(response, delivery["id"], delivery["messages"])
        if failure is not None:  # inside the request, it would pass for an error of the connection
            raise failure
        return True

    def _open(self, stack: ExitStack, wanted: int) -> HTTPResponse:
        try:
            return stack.enter_context(self._api.stream(*self._path, body={"count": wanted}))
        except NotFound:
            self._api.get(*self._path[:-1], columns="name")  # it raises if the queue is what is missing
            raise RequestError(
                "this broker cannot keep a message until it is written, so none was taken: ask a node of Warren 1.3"
            ) from None

    def _write_and_ack(
        self, response: HTTPResponse, delivery_id: str, messages: Sequence[Item]
    ) -> BaseException | None:
        """Returns what has stopped the writing."""
        before = self.count
        failure: BaseException | None = None
        try:
            for message in messages:
                self._write(message)
                self.count += 1
        except (OSError, KeyboardInterrupt) as error:
            failure = error
        try:
            self._ack(response, delivery_id, self.count - before)
        except KeyboardInterrupt:
            with suppress(RequestError):
                self._ack(response, delivery_id, self.count - before)
            raise
        except OSError as error:
            return error
        return failure

    def _ack(self, response: HTTPResponse, delivery_id: str, count: int) -> None:
        """Raises OSError if the file cannot be made durable."""
        _sync_output()
        try:
            self._api.post(*self._path, delivery_id, body={"count": count})
            json.loads(response.read())  # its last line comes when the cluster has the ack
        except (RequestError, OSError, HTTPException, ValueError) as error:
            if count:
                raise RequestError(
                    f"the node has not confirmed the ack, so the queue may still have {format_count(count, 'message')} "
                    f"from the end of the output: {error}"
                ) from None


def _sync_output() -> None:
    """A file system may report a full disk only now."""
    try:
        descriptor = sys.stdout.fileno()
    except ValueError:  # a program has replaced it with a buffer
        return
    if stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.fsync(descriptor)
