"""Lets tests try the rules for a new queue argument, also in a release that brings none."""

import pytest

from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.broker.version import NEWEST


def pretend_is_new(monkeypatch: pytest.MonkeyPatch, argument: str) -> None:
    """Treat a queue argument as one that the last release does not know."""
    monkeypatch.setitem(QUEUE_ARGUMENTS, argument, QUEUE_ARGUMENTS[argument]._replace(since=NEWEST))
