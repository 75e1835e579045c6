"""What goes wrong with links, beside the faults of their clusters: each kind is a method, drawn by a seed's weights."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from node.broker.metadata.records import LinkAction
from tests.sim.links.hops import Link, Shovel, Stage
from tests.sim.links.network import LinkSocket, Network
from tests.sim.world import World

OF_SOCKETS = ("cut_socket", "stall_socket", "lose_answers", "leave_stragglers")
KINDS = (
    *OF_SOCKETS,
    "second_owner",
    "unbind",
    "pause_link",
    "restart_link",
    "change_link",
    "move_queue",
)


class LinkFaults:
    """Strikes until `stop`."""

    def __init__(self, world: World, network: Network, links: list[Link]) -> None:
        self.counts: Counter[str] = Counter()
        self._world, self._network, self._links, self._rng = world, network, links, network.rng
        self._weights = [self._rng.choice((0.1, 1, 3)) for _ in KINDS]
        self._pace_ms = self._rng.choice((40, 80, 160))
        self._repairs: list[Callable[[], None]] = []
        self._is_stopped = False
        self._plan()

    def stop(self) -> None:
        """In some seeds a socket then falls silent for ever, which only the heartbeats reveal."""
        self._is_stopped = True
        for repair in list(self._repairs):
            self._repair(repair)
        remote = [each for each in self._network.sockets if not each.uri.is_local]
        if remote and self._rng.random() < 0.3:
            self.counts["silence_socket"] += 1
            self._rng.choice(remote).to_link.is_stalled = True

    def _plan(self) -> None:
        self._world.after(self._rng.randint(1, 2 * self._pace_ms), self._inject)

    def _inject(self) -> None:
        if self._is_stopped:
            return
        kind = self._rng.choices(KINDS, self._weights)[0]
        if targets := self._targets(kind):
            target = self._rng.choice(targets)
            self._world.note("-", kind, target.names[2] if isinstance(target, Link) else target.uri)
            self.counts[kind] += 1
            getattr(self, kind)(target)
        self._plan()

    def _targets(self, kind: str) -> list[LinkSocket] | list[Link]:
        if kind in OF_SOCKETS:
            return list(self._network.sockets)
        if kind == "unbind":
            return [
                each for each in self._links if isinstance(each, Shovel) and each.way in ("exchange", "split")
            ]
        if kind == "move_queue":
            return list(filter(_movable_ends, self._links))
        return self._links

    def _later(self, delays_ms: tuple[int, ...], repair: Callable[[], None]) -> None:
        self._repairs.append(repair)
        self._world.after(self._rng.choice(delays_ms), partial(self._repair, repair))

    def _repair(self, repair: Callable[[], None]) -> None:
        if repair in self._repairs:
            self._repairs.remove(repair)
            repair()

    # -- sockets ---------------------------------------------------------------------------------------

    def cut_socket(self, socket: LinkSocket) -> None:
        socket.to_broker.cut()
        socket.to_link.cut()

    def stall_socket(self, socket: LinkSocket) -> None:
        pipe = self._rng.choice((socket.to_broker, socket.to_link))
        pipe.is_stalled = True
        self._later((30, 100, 400), pipe.release)

    def lose_answers(self, socket: LinkSocket) -> None:
        self._rng.choice((socket.to_broker, socket.to_link)).is_stalled = True
        self._later((30, 100), partial(self.cut_socket, socket))

    def leave_stragglers(self, socket: LinkSocket) -> None:
        """The link loses a connection, whose last bytes arrive among those of the next one."""
        socket.to_broker.is_stalled = True
        self._later((20, 60), socket.to_link.cut)
        self._later((self._rng.randint(100, 400),), socket.to_broker.release)

    # -- owners and operators --------------------------------------------------------------------------

    def second_owner(self, link: Link) -> None:
        node = self._rng.choice(list(link.site.world.nodes))
        link.site.usurpers.add(node)
        self._later((200, 600), partial(link.site.usurpers.discard, node))

    def unbind(self, link: Link) -> None:
        """If the refusals come late, the link still sends when the binding is back."""
        for socket in self._network.sockets:
            if socket.is_destination and self._rng.random() < 0.6:
                socket.to_link.is_stalled = True
                self._later((200,), socket.to_link.release)
        link.destination.set_bound(is_bound=False)
        self._later((20, 80, 80, 200), partial(link.destination.set_bound, is_bound=True))

    def pause_link(self, link: Link) -> None:
        link.control(LinkAction.PAUSE)
        self._later((30, 200), partial(link.control, LinkAction.RESUME))

    def restart_link(self, link: Link) -> None:
        link.control(LinkAction.RESTART)

    def change_link(self, link: Link) -> None:
        link.put()

    def move_queue(self, link: Link) -> None:
        end = self._rng.choice(_movable_ends(link))
        site = end.site
        for core in site.cores()[:1]:
            if (record := core.metadata.topology.queue("/", end.queue)) is not None:
                core.loops.moves.coordinator.begin(
                    record.uid, source=record.group, target=1 + record.group % core.shard_count
                )
                site.world.wake(site.world.nodes[core.node_id])


def _movable_ends(link: Link) -> list[Stage]:
    return [end for end in (link.source, link.destination) if end.queue and end.site.cluster.shards > 1]
