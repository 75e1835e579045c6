"""Lets tests try the rules for a new queue argument, also in a release that brings none."""

import pytest

from node.broker import queue_arguments
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.broker.queues.commands import admin
from node.broker.version import NEWEST


def pretend_is_new(monkeypatch: pytest.MonkeyPatch, argument: str) -> None:
    """Treat a queue argument as one that the last release does not know."""
    monkeypatch.setitem(QUEUE_ARGUMENTS, argument, QUEUE_ARGUMENTS[argument]._replace(since=NEWEST))
    monkeypatch.setattr(admin, "ARGUMENTS_VERSIONS", sorted({*admin.ARGUMENTS_VERSIONS, NEWEST}))
    # The caches would carry what follows from the table into this test, and out of it.
    monkeypatch.setattr(queue_arguments, "_cached_settings", queue_arguments._decoded_settings)
    monkeypatch.setattr(admin, "_build_config_cached", admin._build_config)
    monkeypatch.setattr(admin, "_decode_config_cached", admin._decode_config)
