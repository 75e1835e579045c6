"""What the random clients of all protocols share: a socket, a login, names, and a mixture of requests."""

from abc import abstractmethod
from collections.abc import Callable, Sequence
from random import Random
from typing import Any, ClassVar

from node.core import NodeCore
from node.runtime.protocols import PROTOCOLS, session_factory_of
from node.session.clients.client import ClientSession
from tests.contract.random_requests import cluster as c
from tests.sim.checks.history import Violation
from tests.sim.sockets import SimSocket

LOGINS = (
    *[(c.WRITER, c.PASSWORD)] * 6,
    (c.READER, c.PASSWORD),
    (c.REMOTE_USER, c.PASSWORD),
    (c.TOKEN_USER, c.TOKEN),
    (c.TOKEN_USER, c.TOKEN),
)
ODD_LOGINS = ((c.WRITER, "wrong"), (c.MISSING, c.PASSWORD), (c.TOKEN_USER, c.BRIEF_TOKEN))


class RandomClient(SimSocket):
    """One connection. It raises Violation for an answer that is wrong, and knows which ones are missing.

    Attributes:
        is_leaving: it has said goodbye, or the node has. It sends no more requests.
        has_hung_up: it has closed its socket, so the node owes it nothing.
    """

    protocol: ClassVar[str]
    requests: ClassVar[dict[Callable[[Any], None], int]]
    """Methods that send something, and their weights."""

    def __init__(self, cluster: c.LateCluster, rng: Random, log: list[str] | None) -> None:
        self.rng, self._log = rng, log
        self.is_leaving = self.has_hung_up = False
        self.output: list[bytes] = []
        self._odd_share = rng.choice((0.01, 0.05, 0.25))
        self._weights = [weight * rng.choice((0.1, 1, 1, 4)) for weight in self.requests.values()]
        super().__init__(cluster, rng.choice(list(cluster.cores)), self._check_end)
        self.cluster: c.LateCluster = cluster
        self.user, self.password = self.pick(LOGINS, ODD_LOGINS)
        self.note("logs in at node", self.node, "as", self.user, self.password)
        self.log_in(c.MISSING if rng.random() < 0.02 else c.VHOST)
        self.flush()

    # What each protocol has

    @abstractmethod
    def log_in(self, vhost: str) -> None: ...

    @abstractmethod
    def read(self, data: bytes) -> None:
        """Check the node's bytes, and answer what the protocol wants answered."""

    @abstractmethod
    def unanswered(self) -> list[Any]:
        """The requests whose answers the node owes."""

    @abstractmethod
    def say_goodbye(self) -> None: ...

    @property
    def is_ready(self) -> bool:
        """Whether its protocol lets it send requests."""
        return True

    @property
    def may_end_unannounced(self) -> bool:
        """Whether the node may close the socket now, without having said so."""
        return False

    def wind_up(self) -> None:
        """Send what the node needs before it can give all answers."""

    # For the player

    def act(self) -> None:
        """Send a few requests in one write."""
        for request in self.rng.choices(list(self.requests), self._weights, k=self.rng.choice((1, 3, 8))):
            if self.is_ready and not self.is_leaving:
                request(self)

    def leave(self) -> None:
        """In one of the ways in which clients go, with whatever it has not sent yet."""
        way = self.rng.choice(("goodbye", "goodbye", "hasty goodbye", "hang-up", "cut", "reset"))
        self.note("leaves by", way)
        if way.endswith("goodbye") and self.is_ready and not self.is_leaving:
            self.say_goodbye()
            if way == "goodbye":
                self.is_leaving = True
                self.flush()
                return
        self.is_leaving = self.has_hung_up = True
        data = self.take_output()
        if way == "reset":
            self.send(data)
            self.cluster.world.after(self.rng.choice((1, 2, 5)), self.drop)
        else:
            self.hang_up(data[: self.rng.randint(0, len(data))] if way == "cut" else data)

    def flush(self) -> None:
        """Now and then, the node reads it in two parts."""
        data = self.take_output()
        if not self.has_hung_up:
            cut = self.rng.randint(0, len(data)) if self.rng.random() < 0.1 else 0
            self.send(data[:cut])
            self.send(data[cut:])

    def take_output(self) -> bytes:
        data, self.output = b"".join(self.output), []
        return data

    # For the protocols

    @property
    def has_steady_permissions(self) -> bool:
        """Whether all that its user may do has been possible all the time."""
        return self.user in (c.WRITER, c.READER) and not self.cluster.has_refused_all

    def pick[T](self, usual: Sequence[T], odd: Sequence[T] = ()) -> T:
        """`odd` are the choices that are likely to be refused."""
        return self.rng.choice(odd if odd and self.is_odd() else usual)

    def name(self, *usual: str) -> str:
        return self.pick(usual, (c.MISSING, c.FORBIDDEN))

    def new_name(self, *usual: str) -> str:
        """For a request that creates what it names."""
        return self.pick(usual, (c.FORBIDDEN,))

    def is_odd(self) -> bool:
        return self.rng.random() < self._odd_share

    def chance(self, share: float = 0.5) -> bool:
        return self.rng.random() < share

    def body(self) -> bytes:
        return bytes(self.rng.choice((0, 9, 9, 9, 2_000)))

    def new_secret(self) -> str:
        if self.user != c.TOKEN_USER:
            return self.pick((c.PASSWORD,), ("wrong", c.TOKEN))
        return self.pick((c.TOKEN, c.TOKEN, c.READING_TOKEN), (c.BRIEF_TOKEN, c.WRONG_TOKEN))

    def note(self, *what: object) -> None:
        if self._log is not None:
            words = " ".join(str(each)[:300] for each in what)
            self._log.append(f"{self.cluster.world.now_ms % 1_000_000:6} client {self.conn} {words}")

    def require(self, holds: object, name: str, *details: object) -> None:
        if not holds:
            raise Violation(name, f"client {self.conn}: {' '.join(map(str, details))}")

    def require_no_internal_error(self, is_internal: bool, *details: object) -> None:
        self.require(not is_internal or self.cluster.faults is not None, "internal error", *details)

    # The socket

    def session_type(self, core: NodeCore) -> Callable[..., ClientSession]:
        protocol = PROTOCOLS[self.protocol]
        return session_factory_of(self.cluster.config, core, (protocol.ports or protocol.shares.ports)[0])

    def received(self, data: bytes) -> None:
        self.read(data)
        self.flush()

    def _check_end(self) -> None:
        self.note("is gone")
        is_expected = self.has_hung_up or self.may_end_unannounced or self.cluster.faults
        self.require(is_expected, "closed without a reason", "it waits for", self.unanswered())
