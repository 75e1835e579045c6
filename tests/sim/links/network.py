"""The sockets of links, between the nodes of two simulated clusters. Like TCP, they keep the order of their bytes."""

import random
from collections import deque
from collections.abc import Callable
from functools import partial

from node.core import NodeCore
from node.links.amqp.client import DATA_CHANNEL
from node.links.interfaces import Receiver
from node.links.uri import Uri
from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp091.wire.methods import ConfirmSelect, method_frame
from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire.frames import SASL_HEADER
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from node.session.interfaces import LINK, NETWORK
from tests.sim.cluster import SimCluster
from tests.sim.sockets import SimSocket
from tests.sim.world import SimNode, World

AMQP10_OPTIONS = Amqp10Options(properties={"product": "RabbitMQ"}, frame_max=4_096, heartbeat_s=2)
END = b""
RETRY_MS = 20
CONFIRM_SELECT = method_frame(DATA_CHANNEL, ConfirmSelect())


class Pipe:
    """One direction. `take` gets its bytes in pieces of any size, and then `END`; False: not now."""

    def __init__(
        self, world: World, rng: random.Random, delay_ms_max: int, take: Callable[[bytes], bool]
    ) -> None:
        self.is_stalled = False
        self._world, self._rng, self._delay_ms_max, self._take = world, rng, delay_ms_max, take
        self._pieces: deque[bytes] = deque()
        self._is_planned = self._has_ended = False

    def put(self, data: bytes) -> None:
        if self._has_ended:
            return
        self._has_ended = data == END
        if data and self._pieces and self._rng.random() < 0.8:
            data = self._pieces.pop() + data
        at = self._rng.randrange(len(data)) if data and self._rng.random() < 0.2 else 0
        self._pieces += (data[:at], data[at:]) if at else (data,)
        self._plan(0)

    def cut(self) -> None:
        """What is under way is lost."""
        self._pieces, self._has_ended = deque([END]), True
        self.release()

    def release(self) -> None:
        self.is_stalled = False
        self._plan(0)

    def _plan(self, wait_ms: int) -> None:
        if self._pieces and not self._is_planned:
            self._is_planned = True
            self._world.after(wait_ms + self._rng.randint(0, self._delay_ms_max), self._carry)

    def _carry(self) -> None:
        self._is_planned = False
        if self.is_stalled:
            return
        if self._take(self._pieces[0]):
            self._pieces.popleft()
            self._plan(0)
        else:
            self._plan(RETRY_MS)


class Accepted(SimSocket):
    """The broker's end."""

    def __init__(self, cluster: SimCluster, node: int, to_link: Pipe, uri: Uri, protocol: str) -> None:
        self.kind = LINK if uri.is_local else NETWORK
        self._to_link, self._protocol = to_link, protocol
        super().__init__(cluster, node, lambda: to_link.put(END))

    def session_type(self, core: NodeCore) -> Callable[..., AmqpSession | Amqp10Session | MqttSession]:
        if self._protocol == "amqp10":
            return partial(Amqp10Session, options=AMQP10_OPTIONS)
        if self._protocol == "mqtt":
            return partial(MqttSession, service=core.service(MqttService))
        return self.cluster.amqp_session_type()

    def received(self, data: bytes) -> None:
        if data:
            self._to_link.put(data)


class LinkSocket:
    """A `Socket`. What it has sent still arrives after the end of its process."""

    def __init__(self, dialer: SimDialer, uri: Uri, receiver: Receiver) -> None:
        network = dialer.network
        self.uri, self.owner = uri, dialer.sim
        self._network, self._receiver = network, receiver
        self._cluster = dialer.cluster if uri.is_local else network.clusters[uri.host]
        nodes = list(self._cluster.world.nodes)
        self._node = dialer.sim.id if uri.is_local else nodes[(uri.port - 1) % len(nodes)]
        self._accepted: Accepted | None = None
        self.is_destination = self._is_refused = False
        self._is_reading, self._protocol = True, uri.protocol
        delay_ms_max = 0 if uri.is_local else network.delay_ms_max
        self.to_broker = Pipe(self._cluster.world, network.rng, delay_ms_max, self._reach_broker)
        self.to_link = Pipe(dialer.cluster.world, network.rng, delay_ms_max, self._reach_link)
        network.sockets[self] = None

    def write(self, data: bytes) -> None:
        data = bytes(data)
        if data == SASL_HEADER:
            self._protocol = "amqp10"
        self.is_destination |= data == CONFIRM_SELECT or b"-destination" in data
        if data:
            self.to_broker.put(data)

    def set_reading(self, *, is_reading: bool) -> None:
        self._is_reading = is_reading
        self._cluster.world.after(1, self._push_back)

    def close(self) -> None:
        self._network.sockets.pop(self, None)
        self.to_broker.put(END)

    def _push_back(self) -> None:
        if self._accepted is not None:
            self._accepted.set_writable(is_writable=self._is_reading)

    def _reach_broker(self, data: bytes) -> bool:
        if self._accepted is None:
            sim = self._cluster.world.machines[self._node]
            self._is_refused |= sim.process is None
            if self._is_refused:
                self.to_link.put(END)
                return True
            if sim.paused:
                return False
            self._accepted = Accepted(self._cluster, self._node, self.to_link, self.uri, self._protocol)
        if data:
            self._accepted.send(data)
        else:
            self._accepted.hang_up()
        return True

    def _reach_link(self, data: bytes) -> bool:
        if self not in self._network.sockets:
            return True
        is_reset = self._accepted is None or not self._accepted.is_open
        if self.owner.paused or not (self._is_reading or is_reset):
            return False
        if data:
            self._receiver.received(data)
        else:
            self.close()
            self._receiver.lost("the connection has ended")
        return True


class Network:
    """A URI's host is one of `clusters`, and its port counts the nodes in service there.

    `sockets` are those that links have open.
    """

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.delay_ms_max = rng.choice((1, 5, 10))
        self.clusters: dict[str, SimCluster] = {}
        self.sockets: dict[LinkSocket, None] = {}

    def add(self, name: str, cluster: SimCluster) -> None:
        self.clusters[name] = cluster
        cluster.world.on_crash.append(self._close_sockets)

    def _close_sockets(self, sim: SimNode) -> None:
        for socket in list(self.sockets):
            if socket.owner is sim:
                socket.close()


class SimDialer:
    """The `Dialer` of one process."""

    def __init__(self, network: Network, cluster: SimCluster, sim: SimNode) -> None:
        self.network, self.cluster, self.sim = network, cluster, sim

    def dial(self, uri: Uri, receiver: Receiver) -> LinkSocket:
        self.cluster.world.note(f"n{self.sim.id}", "dials", uri)
        return LinkSocket(self, uri, receiver)
