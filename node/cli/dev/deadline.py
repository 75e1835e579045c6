"""How long `warren dev` waits for nodes to get ready: as long as they make progress, and a minute more."""

import time
from typing import Any

from node.cli.dev.child import READY_S_MAX, Child
from node.cli.moves import describe_move
from node.cli.output import print_note
from node.fatal_errors import StartupError

REPORT_S = 3.0


class ProgressDeadline:
    def __init__(self) -> None:
        self._began_s = self._last_progress_s = time.monotonic()
        # By node: when it was asked, and what it had copied.
        self._copy_samples_by_node: dict[str, tuple[float, int]] = {}
        self._seen_memberships: set[tuple[object, ...]] = set()  # of the cluster, as seen so far

    def check(self, child: Child, status: dict[str, Any] | None) -> None:
        """Take the status of a node that is not ready yet, and show its progress. Raises StartupError."""
        now_s = time.monotonic()
        if status is not None and (shape := _membership_summary(status)) not in self._seen_memberships:
            self._seen_memberships.add(shape)
            self._last_progress_s = now_s
        sampled_s, before = self._copy_samples_by_node.get(child.name, (self._began_s, 0))
        if status is not None and now_s - sampled_s >= REPORT_S:
            copied = child.copied_bytes()
            self._copy_samples_by_node[child.name] = (now_s, max(before, copied))
            if copied > before:
                self._last_progress_s = now_s
                print_note(f"{child.name} has copied {copied / (1 << 20):.1f} MiB")
        if now_s - self._last_progress_s > READY_S_MAX:
            raise StartupError(
                f"node {child.name} is not ready after {READY_S_MAX:.0f} s without progress: "
                f"{_why_not_ready(status)}see {child.log}"
            )


def _membership_summary(status: dict[str, Any]) -> tuple[object, ...]:
    """Changes while processes join and votes move."""
    return tuple([(len(each["processes"]), each["votes"]) for each in status["members"]])


def _why_not_ready(status: dict[str, Any] | None) -> str:
    if status is None:
        return "it does not answer; "
    moves = [describe_move(move) for move in status["moves"] if move["waits_for"]]
    return "".join(f"{text}; " for text in moves or [alarm["text"] for alarm in status["alarms"]])
