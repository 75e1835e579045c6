"""When `warren dev` gives up on a cluster that is not ready."""

from types import SimpleNamespace
from typing import Any

import pytest

from node.cli.dev import deadline
from node.storage.data_directory import StartupError


def test_votes_that_move_are_progress_but_not_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(deadline, "time", clock)
    child: Any = SimpleNamespace(name="n1", log="log", copied_bytes=lambda: 0)
    waiting = deadline.ProgressDeadline()

    def check(now_s: float, votes: int) -> None:
        clock.monotonic = lambda: now_s
        waiting.check(child, {"members": [{"votes": votes, "processes": []}], "moves": [], "alarms": []})

    for now_s, votes in ((50, 1), (100, 2), (150, 1)):
        check(now_s, votes)
    with pytest.raises(StartupError, match="without progress"):
        check(170, 2)
