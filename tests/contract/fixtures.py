"""Fixtures of single guarantees. The toy protocol imports them too, since it runs the same tests."""

from collections import Counter
from collections.abc import Callable

import pytest

from node.broker.metadata import changes
from node.session.clients import closes
from node.session.clients.client import ClientSession
from node.session.frontend import Frontend
from node.session.publishing import fanout_window
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.contract.broker import ALL, NONE, USER, VHOST, Broker
from tests.contract.client import Client
from tests.contract.situations import FAIR, add_queue
from tests.management.api.client import Response
from tests.management.api.simulated import apis_of

WORK_MAX = 4
Get = Callable[[str], Response]
ACTIONS = ("configure", "write", "read")


@pytest.fixture(params=["before", "after"])
def subscriber_under(request: pytest.FixtureRequest, broker: Broker):
    """Sets a policy before or after the client subscribes."""

    def subscriber_under(definition: dict[str, object]) -> Client:
        if not broker.dialect.has_topics or broker.dialect.variant == "clean":
            pytest.skip("the subscription has no queue")
        subscriber = broker.subscriber() if request.param == "after" else None
        broker.change(changes.set_policy(0, VHOST, "limits", pattern="", definition=definition))
        broker.wait(1_000)
        return subscriber or broker.subscriber()

    return subscriber_under


@pytest.fixture
def ends(monkeypatch: pytest.MonkeyPatch) -> Counter[int]:
    """How many sessions have ended after each number of turns."""
    monkeypatch.setattr(closes, "TURN_WORK_MAX", WORK_MAX)
    counts, turns = Counter[int](), [0]
    end, take_output = ClientSession.end, Frontend.take_output

    def counted_end(session: ClientSession) -> None:
        counts[turns[0]] += not session.ended
        end(session)

    def counted_turn(frontend: Frontend) -> object:
        turns[0] += 1
        return take_output(frontend)

    monkeypatch.setattr(ClientSession, "end", counted_end)
    monkeypatch.setattr(Frontend, "take_output", counted_turn)
    return counts


@pytest.fixture
def get(broker: Broker) -> Get:
    """Asks a node whose user has sent two messages to itself, and acked them."""
    api, listener = apis_of(broker)[1], broker.shells[1].listener
    api.here.socket_stats_of, api.here.name_of = listener.socket_stats, listener.name_of
    client = broker.subscriber(user=USER)
    for _ in range(2):
        client.publish()
    client.ack()
    return lambda path: broker.loop.run_until_complete(api.request("GET", path))


@pytest.fixture(params=["stored", "token"])
def limited(request: pytest.FixtureRequest, oauth_broker: Broker, signer: Signer) -> Callable[..., Client]:
    """Connects a client that lacks one permission, or that may use only one topic."""
    broker = oauth_broker

    def stored(lacks: str = "", topic: str = "") -> Client:
        broker.permit(**{action: NONE if action == lacks else ALL for action in ACTIONS})
        if topic:
            broker.change(
                changes.set_topic_permission(0, USER, VHOST, "amq.topic", f"^{topic}$", f"^{topic}$")
            )
        return broker.client()

    def token(lacks: str = "", topic: str = "") -> Client:
        scopes = [f"{AUDIENCE}.{action}:{VHOST}/*/{topic or '*'}" for action in ACTIONS if action != lacks]
        return broker.client("", signer.token(*scopes))

    return stored if request.param == "stored" else token


@pytest.fixture
def costly_topic(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    """A piece for the topic `t` has two messages."""
    broker.require_topics()
    monkeypatch.setattr(fanout_window, "PIECE_BYTES_MAX", 5_000)
    for number in range(4):
        add_queue(broker, f"fair{number}", "t", FAIR)
