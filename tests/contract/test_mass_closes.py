"""However many connections end at once, and for whatever reason, a turn ends only a few of them."""

from collections import Counter
from collections.abc import Callable

import pytest

from node.broker.metadata import changes
from node.session.clients import closes
from node.session.frontend import Frontend
from tests.contract.broker import USER, VHOST, WITNESS, Broker
from tests.contract.client import DONE, Client
from tests.contract.fixtures import WORK_MAX, ends
from tests.node.parts import context_of

__all__ = ["ends"]

CLIENTS = 3 * WORK_MAX


def _hang_up(broker: Broker, clients: list[Client]) -> None:
    for client in clients:
        client.link.abort()
    broker.wait()


def _stop_node(broker: Broker, _clients: list[Client]) -> None:
    broker.cores[1].frontend.close_all("shutdown")
    broker.change()


def _reset_group(broker: Broker, _clients: list[Client]) -> None:
    for group in broker.cores[1].queues:
        broker.cores[1].frontend.on_group_reset(group)
    broker.change()


CAUSES: dict[str, Callable[[Broker, list[Client]], None]] = {
    "sockets close": _hang_up,
    "user is deleted": lambda broker, _: broker.change(changes.delete_user(0, USER)),
    "vhost is deleted": lambda broker, _: broker.change(changes.delete_vhost(0, VHOST)),
    "node is cut off": lambda broker, _: broker.cores[1].frontend.set_cut_off(is_cut_off=True),
    "node stops": _stop_node,
    "groups are reset": _reset_group,
}


@pytest.mark.each_choice
@pytest.mark.parametrize("cause", CAUSES)
def test_connections_end_a_few_in_each_turn(broker: Broker, ends: Counter[int], cause: str) -> None:
    clients = [broker.subscriber(user=USER) for _ in range(CLIENTS)]
    ends.clear()
    CAUSES[cause](broker, clients)
    frontend = broker.cores[1].frontend
    broker.wait_until(lambda: not (frontend.connection_count or frontend.consumer_count))
    assert not any(client.is_open for client in clients)
    assert (ends.total(), max(ends.values()) <= WORK_MAX) == (CLIENTS, True)


@pytest.mark.rotates("dialect", 2)
def test_client_that_waits_to_be_closed_neither_publishes_nor_receives(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    witness, other = broker.subscriber(), broker.client(WITNESS)
    subscriber, publisher = broker.subscriber(user=USER), broker.client()
    frontend = broker.cores[1].frontend
    with monkeypatch.context() as patch:
        context_of(frontend).closes.work = closes.TURN_WORK_MAX
        patch.setattr(closes.ClosePacer, "begin_turn", lambda _: None)
        patch.setattr(frontend, "left_over", ())  # or no time would pass
        patch.setattr(
            Frontend, "has_pending_work", lambda self: bool(self.context.dirty or self.context.outputs)
        )
        frontend._force_close([each for each in frontend.sessions() if each.user == USER], "a reason")
        assert other.publish(body=b"allowed") is DONE
        assert publisher.publish(body=b"too late") is not DONE
    broker.change()
    broker.wait_until(lambda: not (subscriber.is_open or publisher.is_open))
    assert (witness.bodies, subscriber.bodies) == ([b"allowed"], [])
