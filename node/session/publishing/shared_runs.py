"""Joins the small bundles of many publishers into one command, if they go to the same queues (ADR 91).

The first bundle between two turns is not looked at, so a lone publisher pays nothing. Of the others, the first that
goes each way is submitted as it is, and the rest is gathered. Each keeps its receipt and its request, which gets the
reply to the shared command.

Each queue gets its messages in the order in which they came, and no other command overtakes them: the gathered runs
share no queue, and are submitted before anything else goes to one of their groups.
"""

from collections.abc import Hashable
from typing import Final

from node.limits import RUN_BYTES_MAX_DEFAULT
from node.session.pending_requests import PendingRequests, Waiter
from node.session.publishing.bundle import Bundle

JOINED_BYTES_MAX: Final = 4096
"""A larger bundle is worth a command of its own."""


class _Replies:
    """The `Waiter` for a shared command. If its group fails, the requests of the receipts end by themselves."""

    __slots__ = ("_request_ids", "_requests")
    session = None

    def __init__(self, requests: PendingRequests, request_ids: list[int]) -> None:
        self._requests = requests
        self._request_ids = request_ids

    def answered(self, value: object) -> None:
        for request_id in self._request_ids:
            self._requests.answer(request_id, value)

    def expired(self) -> None:
        raise AssertionError  # messages have no deadline

    def abandoned(self) -> None:
        pass


class SharedRuns:
    """One for each node.

    Attributes:
        has_company: a bundle was submitted since the last turn.
        seen: the ways that a bundle has taken since the last turn. None: a turn is under way, and nothing is gathered.
        groups: those of the gathered runs. Call `submit` before any other use of their pipelines, and before a turn.
    """

    __slots__ = ("_requests", "_runs", "_uids", "groups", "has_company", "seen")

    def __init__(self, requests: PendingRequests) -> None:
        self._requests = requests
        self._runs: dict[Hashable, tuple[Bundle, list[list[int]]]] = {}  # with the request ids for each group
        self._uids: set[int] = set()  # of their queues
        self.groups: set[int] = set()
        self.has_company = False
        self.seen: set[Hashable] | None = None

    def try_join(self, bundle: Bundle, receipt: Waiter) -> bool:
        """Take a complete bundle, whose receipt then gets a reply for each group. False: submit it yourself."""
        plan, options, seen = bundle.plan, bundle.options, self.seen
        if seen is None or bundle.packed_bytes > JOINED_BYTES_MAX or bundle.trace_flags:
            return False
        if plan.may_refuse or plan.has_dedup_queue or plan.is_costly:
            return False
        if options is not None and (
            options.source_uid or options.dedup_ids or options.columns or options.named
        ):
            return False
        way = (plan.groups, plan.targets, options)
        run = self._runs.get(way)
        if run is None or run[0].packed_bytes + bundle.packed_bytes > RUN_BYTES_MAX_DEFAULT:
            if way not in seen:
                seen.add(way)
                return False
            if not self._uids.isdisjoint(plan.uids):
                self.submit()
                return False
            run = self._runs[way] = (Bundle(plan), [[] for _ in plan.groups])
            run[0].options = options
            self._uids |= plan.uids
            self.groups.update(plan.groups)
        shared, request_ids = run
        shared.count += bundle.count
        shared.packed += bundle.packed
        shared.packed_bytes += bundle.packed_bytes
        for position, group in enumerate(plan.groups):
            request_ids[position].append(self._requests.issue(receipt, group, has_deadline=False))
        return True

    def submit(self) -> None:
        """Submit the gathered runs. A group that is gone meanwhile fails the requests in the next turn."""
        requests, node, runs = self._requests, self._requests.node, list(self._runs.values())
        self._runs.clear()
        self._uids.clear()
        self.groups.clear()
        for bundle, request_ids in runs:
            bundle.packed = [b"".join(bundle.packed)]
            for position, group in enumerate(bundle.plan.groups):
                if node.has_group(group):
                    replies = _Replies(requests, request_ids[position])
                    request_id = requests.issue(
                        replies, group, has_deadline=False, id_flags=bundle.plan.id_flags
                    )
                    node.submit(group, bundle.command(request_id, position))
