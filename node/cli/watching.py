"""Prints the messages of a live view as they come, for `warren exchanges watch` and `warren mqtt subscribe`."""

import argparse
import json
import math
import os
import select
import signal
import sys
import time
from base64 import b64decode
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from itertools import islice
from typing import Final

from node.cli.api_client import ApiClient
from node.cli.arguments import add_json, count
from node.cli.http_client import RequestError
from node.cli.output import Item, format_count, print_line, print_note
from node.cli.quantities import duration_s

MESSAGES_PER_POLL_MAX: Final = 1000
PAYLOAD_BYTES_MAX: Final = 256 << 10
"""Both are the most that a node grants."""
TERMINAL_PAYLOAD_BYTES: Final = 4096
CLOSE_TIMEOUT_S: Final = 2.0


def add_watch_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--count", type=count, help="end after this many messages (default: at Ctrl-C)")
    parser.add_argument(
        "--for", dest="for_s", type=duration_s, default=math.inf, metavar="DURATION",
        help="end after this time, such as 30s or 5min",
    )  # fmt: skip
    add_json(parser)


def watch(
    api: ApiClient,
    options: argparse.Namespace,
    path: tuple[str, ...],
    selection: Mapping[str, str],
    *,
    what: str,
    earlier: Iterable[Item] = (),
) -> None:
    """`selection` is the part of the body that says what the tap at `path` copies.

    `earlier` messages are printed first. They are read once the tap is open, so that nothing falls in between.
    """
    is_for_people = sys.stdout.isatty() and not options.json
    body = {
        **selection,
        "id": os.urandom(8).hex(),
        "count": MESSAGES_PER_POLL_MAX,
        "truncate": TERMINAL_PAYLOAD_BYTES if is_for_people else PAYLOAD_BYTES_MAX,
    }
    messages = _read_tap(api, path, body, what=what, earlier=earlier, for_s=options.for_s)
    with _exiting_at_sigterm(), closing(messages):
        for message in islice(messages, options.count):
            print_line(json.dumps(message) if options.json else _format(message, has_time=is_for_people))


def _read_tap(
    api: ApiClient, path: tuple[str, ...], body: Item, *, what: str, earlier: Iterable[Item], for_s: float
) -> Generator[Item]:
    first = api.post(*path, body=body)
    try:
        ends_s, gaps = time.monotonic() + for_s, _Gaps()
        print_note(f"watching {what}")
        gaps.report({**first, "started": []})
        yield from earlier
        for reading in api.repeat(lambda: api.post(*path, body=body), report=print_note, ends_s=ends_s):
            gaps.report(reading)
            yield from reading["messages"]
            if time.monotonic() >= ends_s or _is_reader_gone():
                return
    finally:
        api.timeout_s, api.is_patient = CLOSE_TIMEOUT_S, False
        with suppress(RequestError):  # then the tap ends with its lease
            api.post(*path, body={**body, "last": True})


class _Gaps:
    """Says on stderr which messages the view lacks."""

    def __init__(self) -> None:
        self._unreachable: list[str] = []

    def report(self, reading: Item) -> None:
        if reading["skipped"]:
            print_note(
                f"skipped {format_count(reading['skipped'], 'message')}: too much was published at once"
            )
        for node in reading["started"]:
            print_note(f"watching {node} anew: messages that were published there meanwhile are missing")
        for node in reading["unreachable"]:
            if node not in self._unreachable:
                print_note(f"{node} does not answer: messages that are published there are missing")
        self._unreachable = reading["unreachable"]


@contextmanager
def _exiting_at_sigterm() -> Iterator[None]:
    """So that the tap is also closed under `timeout`."""
    before = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


def _is_reader_gone() -> bool:
    """A write would tell it too, but the next message may never come."""
    poller = select.poll()
    with suppress(OSError):  # stdout is no file
        poller.register(sys.stdout, select.POLLERR)
    return any(events & (select.POLLERR | select.POLLHUP) for _, events in poller.poll(0))


def _format(message: Item, *, has_time: bool) -> str:
    text = message.get("amqp10", {}).get("body")
    if text is None:
        text = message["payload"]
        if message["payload_encoding"] == "base64":
            text = b64decode(text).decode(errors="backslashreplace")
    if message["truncated"]:
        text += f"... ({message['payload_bytes']:,} bytes)"
    line = f"{message.get('topic') or message.get('routing_key') or '-'} {text}"
    if not has_time:
        return line
    at_ms = message["published_at_ms"]
    return (
        f"{'retained' if at_ms is None else time.strftime('%H:%M:%S', time.localtime(at_ms / 1000))} {line}"
    )
