"""Two simulated nodes that hand clients over, as the processes of one node do. All queues count as the second's."""

import pickle
from typing import Any

from node.core import NodeCore
from node.net.client_socket import ClientSocket
from node.runtime.protocols import PROTOCOLS, session_factory_of
from node.session.clients.handovers import Handovers
from node.session.control_loop import Service
from node.session.interfaces import CopyBuilt, Offer
from tests.contract.broker import Broker
from tests.contract.driver import Dialect

FIRST, SECOND = 1, 2


class TwoProcesses(Broker):
    """It stands in for node/net/handover.py.

    Attributes:
        is_held: the answers to offers wait in `answers`, until `answer` or `give_up`.
    """

    def __init__(self, dialect: Dialect, settings: dict[str, Any], shards: int = 1) -> None:
        super().__init__(dialect, 2, settings, shards)
        self.is_held = False
        self.answers: list[CopyBuilt] = []
        self._open: dict[int, tuple[ClientSocket, ClientSocket]] = {}  # by the number of the copy
        for shell in self.shells.values():
            shell.listener.handover_port = _Port(self)

    def services(self, core: NodeCore) -> list[Service]:
        core.sibling_with_replica = lambda group: (
            SECOND if core.node_id == FIRST and 0 < group <= core.shard_count else 0
        )
        return [Handovers(core.frontend), *super().services(core)]

    def handovers(self, node: int) -> Handovers:
        return self.cores[node].service(Handovers)

    def connections(self) -> tuple[int, int]:
        return self.cores[FIRST].frontend.connection_count, self.cores[SECOND].frontend.connection_count

    def offer(self, offer: Offer, client: ClientSocket | None) -> None:
        if client is None:
            self.handovers(FIRST).stay(offer.conn)
            return
        protocol = PROTOCOLS[self.dialect.protocol]
        port = session_factory_of(
            self.config, self.cores[SECOND], (protocol.ports or protocol.shares.ports)[0]
        )
        guest = self.shells[SECOND].listener.accept(port)
        facts, session = pickle.loads(pickle.dumps((client.facts(), offer.session)))
        guest.assume(facts)
        self._open[guest.conn] = client, guest
        self.handovers(SECOND).copy(guest.conn, port, session)
        self._wake()

    def built(self, answer: CopyBuilt) -> None:
        self.answers.append(answer)
        if not self.is_held:
            self.world.after(1, self.answer)

    def answer(self) -> None:
        conn, is_ready = self.answers.pop(0)
        client, guest = self._open[conn]
        if not (is_ready and self.handovers(FIRST).may_leave(client.conn)):
            self._end(conn)
            return
        self.handovers(FIRST).leave(client.conn)
        self.shells[FIRST].listener.closed(client.conn)
        link = client.detach()
        link.accept(guest)
        link.resume_reading()
        self.handovers(SECOND).drop(conn)
        self._wake()

    def give_up(self) -> None:
        self._end(self.answers.pop(0).conn)

    def _end(self, conn: int) -> None:
        self.handovers(FIRST).stay(self._open[conn][0].conn)
        self.handovers(SECOND).drop(conn)
        self._wake()

    def _wake(self) -> None:
        for node in self.world.nodes.values():
            self.world.wake(node)


class _Port:
    def __init__(self, broker: TwoProcesses) -> None:
        self._broker = broker

    def execute(self, output: Offer | CopyBuilt, client: ClientSocket | None) -> None:
        if isinstance(output, Offer):
            self._broker.world.after(1, lambda: self._broker.offer(output, client))
        else:
            self._broker.built(output)

    def arrive(self, conn: int) -> bool:
        return self._broker.handovers(SECOND).arrive(conn)

    def poll(self) -> None: ...

    def close(self) -> None: ...
