"""The hooks by which a node drives the work that belongs to no connection. node/control/loops.py has their table."""

from collections.abc import Sized


class ControlLoop:
    """A loop overrides the hooks that it needs. Each hook is called on the loops in the order of the table.

    Attributes:
        is_active: turns visit the loop only while this is true. A collection is true while it holds any work.
        has_more: an active loop needs another turn, even without input.
        period_ticks: `tick` is called in one of so many ticks.
        is_critical: its bugs end the node. Those of other loops are contained (node/session/faults.py).
    """

    is_active: bool | Sized = True
    has_more = False
    period_ticks = 1
    is_critical = False

    def on_turn(self) -> None:
        """The turn's effects have reached the sessions. This is on the path of every message."""

    def tick(self) -> bool:
        """An idle node has few ticks (cluster/multiraft/idle_mode.py). Returns whether it must stay awake."""
        return False

    def start_pass(self) -> None:
        """About once a second. A deeply idle node leaves most passes out."""

    def on_metadata(self) -> None:
        """The metadata has changed. Nothing is routed by the new state before this call."""

    def on_metadata_turn(self) -> None:
        """The metadata's group has had work. Its bookkeeping, such as the moves, changes without `on_metadata`."""

    def on_contacts(self) -> None:
        """`NodeInterface.reachable_peers` may have changed."""

    def on_prefetch(self) -> None:
        """A read that has raised `ReadPending` may succeed now."""


class Service(ControlLoop):
    """The loop of a client protocol. It starts inactive, so a protocol that nobody speaks costs a turn nothing."""

    is_active = False

    def step(self) -> None:
        """While it is active, whenever the output for the clients is about to be taken."""

    def has_pending_work(self) -> bool:
        """Whether `step` needs another turn, even without input."""
        return False

    def on_group_reset(self, group: int) -> None:
        """This node's epoch in a group has ended. The clients that had something there are closed already."""

    def on_proxy_restarted(self, group: int) -> None:
        """Commands for the transient group of another node were given up."""
