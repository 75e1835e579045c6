"""A socket is read when the last of its reasons has ended."""

from itertools import permutations

import pytest

from node.broker.metadata.records import Scope
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control.read_gate import Hold
from tests.node.parts import context_of
from tests.session.access.brokers import limit, limited
from tests.session.loopback import Loopback
from tests.session.ready import declare


def test_only_the_first_reason_pauses_and_only_the_last_resumes() -> None:
    broker = Loopback()
    broker.connect().login()
    gate, (session,) = context_of(broker.frontend).gate, broker.frontend.sessions()
    for first, second in permutations((Hold.NODE_SHARE, Hold.PUBLISH_RATE, Hold.INPUT_BUDGET, Hold.LEASE), 2):
        outputs = []
        for change in (gate.hold, gate.release):
            for reason in (first, second):
                change(session, reason)
                outputs.append([type(each).__name__ for each in broker.frontend.take_output()])
        assert outputs == [["PauseReading"], [], [], ["ResumeReading"]]


@pytest.mark.parametrize("condition", [Hold.PENDING_BYTES, Hold.ALARM])
@pytest.mark.parametrize(("reason", "state"), [(Hold.PACING, "blocked"), (Hold.LEASE, "running")])
def test_a_condition_extends_any_pause_but_that_for_the_lease(
    condition: Hold, reason: Hold, state: str
) -> None:
    broker = Loopback(connection_bytes_max=10_000)
    client = broker.connect().login().open()
    gate, (session,) = context_of(broker.frontend).gate, broker.frontend.sessions()
    client.publish("nowhere", b"x")
    if condition is Hold.ALARM:
        broker.frontend.set_shortage("low on disk")
    else:
        session.charge(5_000)
    gate.hold(session, reason)
    assert gate.state_of(session) == "running"
    gate.release(session, reason)
    broker.run()
    assert (gate.state_of(session), client.is_paused()) == (state, state == "blocked")
    if condition is Hold.ALARM:
        broker.frontend.set_shortage(None)
    else:
        session.release(1)
    broker.run()
    assert not client.is_paused()


@pytest.mark.parametrize("is_paused_first", [True, False])
@pytest.mark.parametrize("is_quota", [False, True])
def test_publisher_that_another_reason_has_paused_is_told_of_a_block(
    is_paused_first: bool, is_quota: bool
) -> None:
    broker = Loopback()
    clients = [broker.connect().login(capabilities=("connection.blocked",)).open() for _ in range(2)]
    publisher, other = clients
    context = context_of(broker.frontend)
    publisher.publish("nowhere", b"x")

    def block(is_on: bool) -> None:
        if is_quota:
            context.pressure.set_full_vhosts({"/": 1} if is_on else {})
        else:
            broker.frontend.set_shortage("low on disk" if is_on else None)

    block(not is_paused_first)
    ends = [context.gate.pace(session) for session in broker.frontend.sessions()]
    block(True)
    for end_pause in ends:
        end_pause()
    broker.run()
    assert [type(each) for each in publisher.take_methods()] == [m.ConnectionBlocked]
    assert [each.is_paused() for each in clients] == [True, False]
    block(False)
    broker.run()
    assert (publisher.take_methods(), other.take_methods()) == ([m.ConnectionUnblocked()], [])


def test_input_that_waits_for_the_lease_goes_behind_throttled_input() -> None:
    broker = limited(Scope.USER, "u", max_publish_rate=1)
    declare(broker, "q", {})
    client = broker.connect().login(user="u").open()
    bodies = [b"%d" % number * 5_000 for number in range(8)]
    client.publish("q", *bodies[:-1])
    counted_bytes = broker.frontend.partial_bytes
    assert counted_bytes > 10_000
    broker.lease.is_valid = False
    client.publish("q", bodies[-1])  # a read that was under way
    limit(broker, Scope.USER, "u", max_publish_rate=-1)
    broker.tick(1_000)
    assert broker.frontend.partial_bytes == counted_bytes
    broker.lease.is_valid = True
    broker.tick(50)
    assert broker.frontend.partial_bytes == 0
    client.send(1, m.BasicConsume(queue="q", no_ack=True))
    assert [each.body for each in client.take() if isinstance(each.method, m.BasicDeliver)] == bodies
