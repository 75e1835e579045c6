"""The transient groups as one node uses them: its own, and a proxy to that of each peer (transient_group.py)."""

from collections.abc import Mapping

from cluster.cluster_time import Clock, LogTime
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.peer import Peer
from cluster.multiraft.open_turn import OpenTurn
from cluster.replication.envelope import Batch, Expect
from cluster.replication.origin import CommandPipeline
from cluster.replication.state_machine import StateMachine
from cluster.replication.transient_group import TransientGroup, TransientProxy
from cluster.types import transient_owner_of


class Transients:
    """`collect` has work only while `own.dirty`, or while there are `dirty_proxies`."""

    def __init__(
        self,
        node: int,
        epoch: int,
        machine: StateMachine,
        clock: Clock,
        *,
        peers: Mapping[int, Peer],
        open_turn: OpenTurn,
    ) -> None:
        self.own = TransientGroup(machine, node, epoch, LogTime(clock), open_turn.budget)
        self.proxies: dict[int, TransientProxy] = {}
        self.dirty_proxies: dict[int, TransientProxy] = {}
        self._clock = clock
        self._peers = peers
        self._open = open_turn

    def proxy(self, gid: int) -> TransientProxy:
        if gid not in self.proxies:
            self.proxies[gid] = TransientProxy(
                CommandPipeline(self.own.node, gid, self.own.epoch), self.dirty_proxies
            )
        return self.proxies[gid]

    def receive_batch(self, node: int, batch: Batch) -> None:
        """One for a third node is passed on."""
        own = self.own
        if batch.group == own.id:
            own.receive_batch(node, batch)
        elif (owner := transient_owner_of(batch.group)) in self._peers:
            self._open.envelope(owner).batches.append(batch)

    def receive_expect(self, expect: Expect) -> None:
        if expect.origin not in (0, self.own.node):
            self._open.envelope(expect.origin).expects.append(expect)
        elif (proxy := self.proxies.get(expect.group)) and (
            replies := proxy.receive_expect(expect, self._clock.now_ms)
        ):
            self._open.turn.effects.append((proxy.id, replies))

    def note_owner_boot(self, proxy: TransientProxy, boot: int) -> None:
        if proxy.follow(boot):
            self._open.turn.lost.append(proxy.id)

    def reroute(self, detector: FailureDetector) -> None:
        for proxy in self.proxies.values():
            via = proxy.owner if proxy.owner in detector.contacts else detector.find_relay_to(proxy.owner)
            if via != proxy.next_hop:
                proxy.next_hop = via
                if proxy.pipeline.has_unbatched:
                    proxy.touch()
                self._send(proxy, proxy.resend(self._clock.now_ms))

    @property
    def is_busy(self) -> bool:
        """Whether a command is not applied yet."""
        for proxy in self.proxies.values():
            if proxy.pipeline.pending:
                return True
        return self.own.applied != self.own.submitted

    def tick(self, now_ms: int) -> None:
        if self.own.applied != self.own.submitted:
            self.own.hurry()
        for proxy in self.proxies.values():
            if proxy.pipeline.pending and proxy.overdue(now_ms):
                self._send(proxy, proxy.resend(now_ms))

    def collect(self) -> None:
        own, turn = self.own, self._open.turn
        if own.dirty:
            self._open.active[own.id] = own
            effects, expects = own.collect(own.time.stamp())
            if effects:
                turn.effects.append((own.id, effects))
            for node, expect in expects:
                self._open.envelope(node).expects.append(expect)
        for proxy in self.dirty_proxies.values():
            self._send(proxy, proxy.collect(turn.number, self._clock.now_ms))
        self.dirty_proxies.clear()

    def _send(self, proxy: TransientProxy, batches: list[Batch]) -> None:
        if batches:
            self._open.envelope(proxy.next_hop).batches += batches
