"""Tells all nodes which queues must hold up their publishers (node/session/publishing/held_queues.py).

These are the `at-least-once` queues whose waiting dead letters are at their bound.
"""

from collections.abc import Mapping
from typing import Final

from cluster.multiraft.host import Host
from cluster.replication.envelope import QueueHolds
from node.broker.queues.machine import QueueMachine
from node.session.context import SessionContext
from node.session.control_loop import ControlLoop
from node.session.publishing.held_queues import HOLD_MS

RENEW_MS: Final = HOLD_MS // 8


class PublisherHolds(ControlLoop):
    """Announces the holds of the groups that this node leads, and follows those of all nodes."""

    def __init__(self, host: Host, queues: Mapping[int, QueueMachine], context: SessionContext) -> None:
        self._host = host
        self._queues = queues
        self._context = context
        self._held = context.router.held
        self._announced: tuple[int, ...] = ()
        self._due_ms = 0
        host.messenger.on(QueueHolds, self._receive)

    def tick(self) -> bool:
        now_ms, pressure = self._host.clock.now_ms, self._context.pressure
        if now_ms >= self._due_ms:
            self._due_ms = now_ms + RENEW_MS
            uids = {
                uid
                for group, machine in self._queues.items()
                if machine.holding_publishers and self._host.directory[group].leads
                for uid in machine.holding_publishers
            }
            if self._announced or uids:
                self._announce(tuple(sorted(uids)))
            self._held.expire(now_ms)
        if pressure.held_up and pressure.end_holds(self._held, now_ms):
            self._context.moves.ended.fire()
        return bool(self._held or pressure.held_up)

    def _announce(self, uids: tuple[int, ...]) -> None:
        node, detector = self._context.node, self._host.health.detector
        self._announced = uids
        self._follow(node.node_id, uids)
        for peer in self._host.peers:
            # Messages go round a broken link, so a hold must do that too.
            if via := peer if peer in detector.contacts else detector.find_relay_to(peer):
                self._host.messenger.send(via, QueueHolds(node.node_id, peer, uids))

    def _receive(self, _node: int, holds: QueueHolds) -> None:
        if holds.receiver == self._context.node.node_id:
            self._follow(holds.leader, holds.uids)
        else:
            self._host.messenger.send(holds.receiver, holds)

    def _follow(self, leader: int, uids: tuple[int, ...]) -> None:
        self._context.router.hold_publishers(leader, uids)
        self._host.idle_mode.note_activity()
