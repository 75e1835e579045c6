"""A run is a mix of parts. Each brings queues, clients or faults, and says what must hold of them."""

from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING

from cluster.replication.version import FLOOR
from node.message.field_types import Table

if TYPE_CHECKING:
    from tests.sim.backups import Taken
    from tests.sim.clients.actors import Actor
    from tests.sim.cluster import SimClient, SimCluster
    from tests.sim.faults.injector import BadTopology
    from tests.sim.run import Run
    from tests.sim.world import SimNode


class Part:
    """The methods stand in the order in which a run calls them. From `settle` on, the last part is called first.

    A part is made before the cluster, so it may change the run's limits. It counts what it has seen in `Run.changes`.

    Attributes:
        since: the oldest behaviour version under which it can begin.
    """

    since = FLOOR

    def __init__(self, run: Run) -> None:
        self.run = run

    def patches(self) -> AbstractContextManager[object]:
        """What it replaces in the product for the time of the run, in order to watch it."""
        return nullcontext()

    def watch(self) -> None:
        """The cluster exists, and nothing has happened yet."""

    def queues(self) -> dict[str, Table]:
        """The durable queues that must be declared, with their arguments."""
        return {}

    def prepare(self) -> None:
        """The queues exist. It may let time pass, since no part has its clients yet."""

    def cast(self) -> list[Actor]:
        """Create the clients. The run stops those that are returned."""
        return []

    def begin(self) -> None:
        """All clients exist, and nothing fails yet."""

    def play(self) -> None:
        """The faults have begun."""

    def check_node(self, sim: SimNode) -> None:
        """Something has happened to a running node."""

    def calm_down(self) -> None:
        """The faults have stopped, or only one stays. Publishers stop. It may be called twice."""

    def demand_service(self, topology: BadTopology) -> None:
        """One fault stays, and the other nodes must serve."""

    def settle(self) -> None:
        """All nodes are well, and the clients are still there."""

    def finish(self) -> None:
        """The clients of `cast` are gone and the members rest, so time is cheap. Next the queues are drained."""

    def check(self) -> None:
        """The queues are empty."""

    def conclude(self) -> None:
        """The run's own cluster is of no more use."""

    def check_restore(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        """A backup of the run was restored into this cluster."""
