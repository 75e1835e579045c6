"""What happens to a cluster while its clients send their requests."""

from collections.abc import Callable
from random import Random

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from node.broker.metadata.records import QueueRecord, Scope
from node.broker.queues import commands
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from tests.contract.random_requests.cluster import (
    ALLOWED,
    LASTING_STREAM,
    NONE,
    READER,
    SHARDS,
    SHORT_TIMEOUT_MS,
    VHOST,
    WRITER,
    LateCluster,
)
from tests.node.parts import health_of

LIMITS = {
    Scope.VHOST: {"max-connections": 2, "max-queues": 6, "max-publish-rate": 20},
    Scope.USER: {"max-connections": 2, "max-channels": 3, "max-publish-rate": 20},
}


class Operator:
    """Each seed has only some kinds of trouble: all of them together would leave no request that succeeds."""

    def __init__(self, cluster: LateCluster, rng: Random) -> None:
        self._cluster, self._rng = cluster, rng
        self._troubles = [trouble for trouble, share in TROUBLES.items() if rng.random() < share]
        self._repairs: list[Callable[[], None]] = []

    def act(self) -> None:
        cluster, rng = self._cluster, self._rng
        if rng.random() < 0.3:
            is_long = cluster.has_short_timeout and rng.random() < 0.2
            time_ms = SHORT_TIMEOUT_MS + 100 if is_long else rng.choice((3, 10, 40))
            cluster.hold(self._node(), rng.randint(0, SHARDS), time_ms)
        if self._troubles and rng.random() < 0.2:
            rng.choice(self._troubles)(self)
        elif self._repairs and rng.random() < 0.15:
            self._repairs.pop(0)()

    def repair_all(self) -> None:
        while self._repairs:
            self._repairs.pop(0)()

    def free_dead_letters(self) -> None:
        """They would wait for a route or for a full target, and so would the scripts that forward them.

        Call it until it has taken effect: a node that was cut off for long drops the commands of its old epoch.
        """
        if self._cluster.cores[1].metadata.topology.queue(VHOST, "letters"):
            return
        self._cluster.declare("letters", {}, group=1)
        self._cluster.change(changes.bind_queue(0, VHOST, "letters", "amq.fanout", "", {}, session=0))
        if record := self._cluster.cores[1].metadata.topology.queue(VHOST, "tight"):
            self._delete(record)

    def _delete(self, record: QueueRecord) -> None:
        self._cluster.deleted.append(record.name)
        delete = commands.delete_queue(0, record.uid, if_unused=False, if_empty=False)
        self._cluster.wake(1).submit(record.group, delete)
        self._cluster.change(changes.delete_queue(0, record.uid))

    def _node(self) -> int:
        return self._rng.choice(list(self._cluster.cores))

    def _queue(self) -> QueueRecord | None:
        """Any but the lasting stream, also those that the protocols declare for their clients."""
        topology = self._cluster.cores[1].metadata.topology
        records = [each for each in topology.queues(VHOST) if each.name != LASTING_STREAM]
        return self._rng.choice(records) if records else None

    def _take_away(self, command: tuple[bytes, ...]) -> None:
        self._cluster.has_refused_all = True
        self._cluster.change(command)
        self._repairs.append(self._cluster.furnish)

    # Kinds of trouble

    def delete_queue(self) -> None:
        if record := self._queue():
            self._delete(record)
            self._repairs.append(self._cluster.furnish)

    def move_queue(self) -> None:
        if (record := self._queue()) and record.group <= SHARDS:
            self._cluster.wake(1).loops.moves.coordinator.begin(
                record.uid, source=record.group, target=record.group % SHARDS + 1
            )

    def revoke(self) -> None:
        rng, user = self._rng, self._rng.choice((WRITER, WRITER, READER))
        configure, write, read = (rng.choice((ALLOWED, NONE)) for _ in range(3))
        self._take_away(
            rng.choice(
                (
                    changes.set_permissions(0, user, VHOST, configure, write, read),
                    changes.set_permissions(0, user, VHOST, ALLOWED, ALLOWED, NONE),
                    changes.set_topic_permission(0, user, VHOST, "amq.topic", write, read),
                    changes.clear_permissions(0, user, VHOST),
                )
            )
        )

    def delete_account(self) -> None:
        self._take_away(self._rng.choice((changes.delete_user(0, WRITER), changes.delete_vhost(0, VHOST))))

    def limit(self) -> None:
        scope = self._rng.choice(list(LIMITS))
        owner = WRITER if scope is Scope.USER else VHOST
        name, value = self._rng.choice(list(LIMITS[scope].items()))
        self._take_away(changes.set_limits(0, scope, owner, {name: value}))
        self._repairs.append(lambda: self._cluster.change(changes.set_limits(0, scope, owner, {name: None})))

    def close_connection(self) -> None:
        frontend = self._cluster.wake(self._node()).frontend
        if sessions := frontend.sessions():
            self._cluster.has_refused_all = True
            frontend.close(self._rng.choice(sessions).conn, "closed by the operator")

    def raise_alarm(self) -> None:
        cluster, node = self._cluster, self._node()
        cluster.has_refused_all = True
        health_of(cluster.wake(node)).set_shortage(Health.LOW_ON_MEMORY)
        self._repairs.append(lambda: health_of(cluster.wake(node)).set_shortage(Health(0)))

    def shrink_room(self) -> None:
        """Requests then wait for the next measurement of memory."""
        cluster, node = self._cluster, self._node()
        cluster.has_refused_all = True
        cluster.wake(node).frontend.set_headroom(Room(self._rng.choice((20_000, 200_000)), 1 << 20), [])
        self._repairs.append(lambda: cluster.wake(node).frontend.set_headroom(UNMEASURED_ROOM, []))

    def cut_off(self) -> None:
        """Its leases lapse, and after a longer time it loses its place in the groups."""
        cluster, node = self._cluster, self._node()
        if len(cluster.cores) > 1:
            cluster.has_refused_all = True
            cluster.world.isolate(node)
            cluster.wait(self._rng.choice((0, 300, 600, 2_500)))
            self._repairs.append(lambda: cluster.world.reconnect(node))

    def trace(self) -> None:
        self._cluster.change(
            changes.set_tracing(0, VHOST, is_on=True),
            changes.bind_queue(0, VHOST, "q1", "amq.rabbitmq.trace", "publish.#", {}, session=0),
        )


TROUBLES: dict[Callable[[Operator], None], float] = {
    Operator.delete_queue: 0.6,
    Operator.move_queue: 0.25,
    Operator.revoke: 0.35,
    Operator.delete_account: 0.08,
    Operator.limit: 0.15,
    Operator.close_connection: 0.1,
    Operator.raise_alarm: 0.1,
    Operator.shrink_room: 0.08,
    Operator.cut_off: 0.5,
    Operator.trace: 0.05,
}
"""The share of the seeds that have each."""
