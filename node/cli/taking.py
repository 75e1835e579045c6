"""Takes messages out of a queue. Each is acked only after it was written, so a failure can at worst repeat it."""

import json
import os
import stat
import sys
import time
from collections.abc import Callable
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
            if not self._take_batches(count_max):
                if not waits:
                    return
                time.sleep(EMPTY_QUEUE_POLL_S)

    def _wanted(self, count_max: int | None) -> int:
        """A pipe accepts what its reader never reads, as with `| head -1`. So the batches begin small."""
        wanted = max(self.count, 1)
        return wanted if count_max is None else min(wanted, count_max - self.count)

    def _take_batches(self, count_max: int | None) -> bool:
        """Take those of one response. Returns whether the queue had a message."""
        failure: BaseException | None = None
        with ExitStack() as stack:
            response = self._open(stack, self._wanted(count_max))
            delivery = json.loads(response.readline())
            if not delivery["messages"]:
                return False
            while failure is None and "messages" in delivery:
                failure, delivery = self._write_and_ack(response, delivery, count_max)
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
        self, response: HTTPResponse, delivery: Item, count_max: int | None
    ) -> tuple[BaseException | None, Item]:
        """Returns what has stopped the writing, and the next line of the response."""
        before = self.count
        failure: BaseException | None = None
        try:
            for message in delivery["messages"]:
                self._write(message)
                self.count += 1
        except (OSError, KeyboardInterrupt) as error:
            failure = error
        written, more = self.count - before, self._wanted(count_max) if failure is None else 0
        try:
            return failure, self._ack(response, delivery["id"], written, more)
        except KeyboardInterrupt:
            with suppress(RequestError):
                self._ack(response, delivery["id"], written, 0)
            raise
        except OSError as error:
            return error, {}

    def _ack(self, response: HTTPResponse, delivery_id: str, count: int, more: int) -> Item:
        """Returns the next line, which comes when the cluster has the ack.

        Raises OSError if the file cannot be made durable.
        """
        _sync_output()
        answer: Item = {}
        try:
            self._api.post(*self._path, delivery_id, body={"count": count, "more": more})
            answer = json.loads(next((line for line in response if not line.isspace()), b""))
        except (RequestError, OSError, HTTPException, ValueError) as error:
            if count:
                raise RequestError(
                    f"the node has not confirmed the ack, so the queue may still have {format_count(count, 'message')} "
                    f"from the end of the output: {error}"
                ) from None
        return answer


def _sync_output() -> None:
    """A file system may report a full disk only now."""
    try:
        descriptor = sys.stdout.fileno()
    except ValueError:  # a program has replaced it with a buffer
        return
    if stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.fsync(descriptor)
