"""How a protocol takes part in the life of its node, beyond the sessions of its clients."""


class Service:
    """State and work of a protocol that belong to no connection. The core calls each hook on all services, in order.

    Attributes:
        is_active: turns call `step` and `has_pending_work` only if this is set. So a protocol that nobody speaks costs
            a turn nothing.
    """

    is_active = False

    def step(self) -> None:
        """Once a turn, before the output is taken."""

    def has_pending_work(self) -> bool:
        """Whether `step` needs another turn, even without input."""
        return False

    def start_pass(self) -> None:
        """About once a second, when the reconciler begins its pass."""

    def on_metadata(self) -> None:
        """The metadata has changed. Nothing is routed by the new state before this call."""

    def on_contacts(self) -> None:
        """`NodeInterface.reachable_peers` may have changed."""

    def on_group_reset(self, group: int) -> None:
        """This node's epoch in a group has ended. The clients that had something there are closed already."""

    def on_proxy_restarted(self, group: int) -> None:
        """Commands for the transient group of another node were given up."""
