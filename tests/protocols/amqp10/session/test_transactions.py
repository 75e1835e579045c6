"""Local transactions, as Qpid JMS, Proton and AMQP.NET Lite use them."""

from dataclasses import replace
from typing import Any

import pytest

from node.protocols.amqp10.connection import coordinator
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Properties
from node.protocols.amqp10.wire.types import Symbol, Ubyte
from tests.node.parts import context_of, tracer_of, transaction_budget_of
from tests.protocols.amqp10.client import WRAP, Link, Session, control_message, data_message
from tests.protocols.amqp10.session.controller import JMS_SOURCE, Controller, name_of
from tests.protocols.amqp10.session.simulated import Q, Site, numbered, numbers, request

ROLLBACK, UNKNOWN_ID = "amqp:transaction:rollback", "amqp:transaction:unknown-id"


def accept(
    session: Session, txn: bytes, first: int, last: int | None = None, *, settled: bool = True
) -> None:
    session.write(p.Disposition(p.RECEIVER, first, last, settled, p.TransactionalState(txn, p.ACCEPTED)))


def counts(link: Link) -> list[int]:
    return [each.message.header.delivery_count or 0 for each in link.deliveries]


# Posting


@pytest.mark.parametrize("nodes", [1, 4])
def test_messages_appear_with_the_commit_and_not_after_a_rollback(nodes: int) -> None:
    site = Site(nodes)
    site.declare()
    client = Controller(site=site)
    assert "amqp:local-transactions" in client.link.attached.target.capabilities
    link, kept, dropped = client.sender(), client.declare(), client.declare()
    assert client.post(link, kept, numbered(1), numbered(2, 300_000)) == ["accepted"] * 2
    assert client.post(link, dropped, numbered(9)) == ["accepted"]
    assert (site.outcomes(link, numbered(0)), site.ready()) == (["accepted"], 1)
    link.send(numbered(3), txn=kept, settled=True)
    link.detach()
    assert [client.discharge(dropped, fail=True), client.discharge(kept)] == ["accepted"] * 2
    assert client.left() == [0, 1, 2, 3]
    assert transaction_budget_of(site.core).size_bytes == 0


def test_commit_waits_for_a_link_that_waits_and_keeps_its_place() -> None:
    """A producer of JMS without a destination has its queue declared by the first message."""
    client = Controller()
    link, txn = client.sender(None), client.declare()
    jms = {"properties": Properties(to="new"), "annotations": {Symbol("x-opt-jms-dest"): Ubyte(0)}}
    link.send(numbered(0, **jms), txn=txn)
    commit = client.link.discharge(txn)
    link.send(numbered(1, **jms))
    client.session.client.close()
    assert (client.answer(commit), client.left("new")) == (p.ACCEPTED, [0, 1])


def test_one_transaction_spans_sessions_and_is_one_command_for_a_burst() -> None:
    """AMQP.NET Lite has its coordinator in a session of its own."""
    client = Controller(1)
    site, other = client.site, client.session.client.begin(first_id=WRAP - 5)
    sender, receiver, txn = site.sender(Q, other), site.receiver(1, Q, other), client.declare()
    assert set(client.post(sender, txn, *map(numbered, range(1, 41)))) == {"accepted"}
    accept(other, txn, receiver.deliveries[0].id, settled=False)
    site.wait()
    row = client.row
    assert (row["transactional"], row["messages_uncommitted"], row["acks_uncommitted"]) == (True, 40, 1)
    assert [each["coordinator"] for each in row["incoming_links"]] == [True]
    (bundles,) = context_of(site.core).moves.transactions.values()
    assert [bundle.count for bundle in bundles] == [5, 35]  # the ids wrap
    assert client.discharge(txn) == "accepted"
    receiver.detach()
    assert client.left() == list(range(1, 41))


@pytest.mark.parametrize("ending", ["detach", "end", "close", "drop"])
def test_end_without_a_discharge_rolls_back(ending: str) -> None:
    client = Controller(2)
    site, receiver, txn = client.site, client.receiver(2), client.declare()
    client.post(client.sender(), txn, numbered(9))
    accept(client.session, txn, 0, 1)
    site.wait()
    ends = {
        "detach": client.link.detach,
        "end": client.session.end,
        "close": client.session.client.close,
        "drop": site.peer_of(receiver).drop,
    }
    ends[ending]()
    site.wait(500)
    again = site.receiver(10)
    assert (numbers(again), counts(again)) == ([0, 1], [1, 1])
    assert transaction_budget_of(site.core).size_bytes == 0


@pytest.mark.each_choice
@pytest.mark.parametrize("settled", [False, True])
@pytest.mark.parametrize(
    ("wrong", "outcome"),
    [
        (numbered(1, properties=Properties(to="/exchanges/amq.direct/nobody")), "released"),
        (numbered(1, properties=Properties(to="/exchanges/none/k")), "amqp:not-found"),
        (numbered(1, properties=Properties(to="/exchanges/" + "x" * 255 + "/k")), "amqp:not-found"),
        (numbered(1, properties=Properties(to=Q, user_id=b"another" * 30)), "amqp:precondition-failed"),
        (b"junk", "amqp:decode-error"),
    ],
)
def test_message_that_fails_lets_no_commit_succeed(wrong: Any, outcome: str, settled: bool) -> None:
    """JMS sends without waiting. Artemis committed the rest (ARTEMIS-5106)."""
    client = Controller(1, max_frame_size=512)
    link, receiver, txn = client.sender(None), client.receiver(1), client.declare()
    accept(client.session, txn, 0)
    good = numbered(2, properties=Properties(to=Q))
    if settled:
        for message in (good, wrong):
            link.send(message, txn=txn, settled=True)
    else:
        assert client.post(link, txn, good, wrong, good) == ["accepted", outcome, ROLLBACK]
    assert client.discharge(txn) == ROLLBACK
    assert (client.left(), numbers(receiver), client.link.error) == ([0], [0], None)


def test_topic_without_subscribers_is_no_failure() -> None:
    client = Controller()
    link, txn = client.sender(p.Target("news", capabilities=("topic",))), client.declare()
    assert (client.post(link, txn, numbered(0)), client.discharge(txn)) == (["accepted"], "accepted")


def test_message_that_crosses_the_detach_of_its_link_lets_no_commit_succeed() -> None:
    client = Controller()
    link, txn = client.sender(), client.declare()
    link.start(b"", resume=True)
    link.send(numbered(0), txn=txn)
    assert client.discharge(txn) == ROLLBACK


def test_transaction_that_outgrows_its_bound_is_freed_and_the_links_live_on() -> None:
    client = Controller()
    context = context_of(client.site.core)
    context.options = replace(context.options, connection_bytes_max=50_000)
    link, txn = client.sender(), client.declare()
    outcomes = [client.post(link, txn, numbered(0, 30_000))[0] for _ in range(4)]
    assert (outcomes, context.transactions.size_bytes) == (["accepted"] * 2 + [ROLLBACK] * 2, 0)
    assert "hold more than" in client.answer(client.link.discharge(txn)).error.description
    txn = client.declare()
    client.post(link, txn, numbered(1))
    assert (client.discharge(txn), client.left()) == ("accepted", [1])


def test_commit_that_a_full_queue_cuts_short_is_not_called_a_rollback() -> None:
    site = Site()
    site.declare({"x-max-length": 1, "x-overflow": "reject-publish"}, count=1)
    client = Controller(site=site)
    txn = client.declare()
    client.post(client.sender(), txn, numbered(1))
    assert client.answer(client.link.discharge(txn)) is None
    assert client.link.error.condition == "amqp:resource-limit-exceeded"
    assert "may be committed" in client.link.error.description


@pytest.mark.parametrize("is_full", [False, True])
def test_delivery_is_removed_only_when_another_shard_has_the_message(is_full: bool) -> None:
    """An exclusive queue is in a group of its node."""
    client = Controller(1)
    site, arguments = client.site, {"x-max-length": 1 - is_full, "x-overflow": "reject-publish"}
    site.manage("PUT", "/queues/other", {"exclusive": True, "arguments": arguments})
    link, txn = client.receiver(1), client.declare()
    accept(client.session, txn, 0)
    client.post(client.sender("/queues/other"), txn, numbered(1))
    commit = client.link.discharge(txn)
    link.detach()
    assert client.answer(commit) == (None if is_full else p.ACCEPTED)
    assert (client.left(), site.ready("other")) == (([0], 0) if is_full else ([], 1))
    assert transaction_budget_of(site.core).size_bytes == site.core.frontend.pending_bytes == 0


def test_delivery_stays_if_a_full_queue_of_its_own_shard_refuses_the_message() -> None:
    client = Controller(1)
    client.site.declare({"x-max-length": 0, "x-overflow": "reject-publish"}, name="full")
    _, txn = client.receiver(1), client.declare()
    accept(client.session, txn, 0)
    client.post(client.sender("/queues/full"), txn, numbered(1))
    assert client.answer(client.link.discharge(txn)) is None
    assert (client.link.error.condition, client.left()) == ("amqp:resource-limit-exceeded", [0])


def test_trace_has_a_confirm_only_for_what_is_committed() -> None:
    client, notes = Controller(), []
    tracer_of(client.site.core).subscribe(notes.append, 0)
    link = client.sender()
    for fail, events in ((True, []), (False, ["confirmed"])):
        txn = client.declare()
        client.post(link, txn, numbered(0, application_properties={"x-trace": True}))
        assert notes == []
        client.discharge(txn, fail=fail)
        assert [note.event for note in notes if note.event != "arrived"] == events


# Retiring


def test_rollback_as_in_jms_keeps_the_order_and_counts_only_what_was_consumed() -> None:
    """Artemis changed the order (ARTEMIS-2458)."""
    client = Controller(8)
    site, link, txn = client.site, client.receiver(5), client.declare()
    for each in (0, 1):
        accept(client.session, txn, each)
    assert client.discharge(txn, fail=True) == "accepted"
    client.session.settle(2, 4, p.RELEASED)
    link.deliveries.clear()
    site.drain(link, 100)
    assert (numbers(link), counts(link)) == (list(range(8)), [1, 1, 0, 0, 0, 0, 0, 0])
    txn = client.declare()
    accept(client.session, txn, 5, 12)
    commit = client.link.discharge(txn)
    link.detach()
    assert (client.answer(commit), client.left()) == (p.ACCEPTED, [])


@pytest.mark.parametrize(("source", "count"), [(JMS_SOURCE, 1), (Q, 0)])
def test_rollback_counts_as_the_default_outcome_says(source: Any, count: int) -> None:
    site = Site()
    site.declare(count=1)
    client = Controller(site=site)
    link, txn = client.receiver(2, source), client.declare()
    accept(client.session, txn, 0)
    assert client.discharge(txn, fail=True) == "accepted"
    site.wait()
    assert counts(link) == [0, count]


def test_credit_does_not_wait_for_the_commit() -> None:
    client = Controller(30)
    link, txn = client.receiver(0), client.declare()
    for number in range(30):
        link.flow(1)
        client.site.until(lambda: not link.credit)
        accept(client.session, txn, number)
    assert (client.discharge(txn), numbers(link)) == ("accepted", list(range(30)))


def test_unsettled_deliveries_stay_acquired_after_a_rollback_and_are_settled_by_a_commit() -> None:
    """AMQP.NET Lite does not wait for the answer to a rollback."""
    client = Controller(4)
    session, link, first, second = client.session, client.receiver(4), client.declare(), client.declare()
    accept(session, first, 0, 3, settled=False)
    client.link.discharge(first, fail=True)
    session.settle(3, outcome=p.RELEASED)
    for each in (1, 0, 1):
        accept(session, second, each, settled=False)
    assert (client.discharge(second), client.site.ready()) == ("accepted", 1)
    assert [(each.first, each.last, each.settled) for each in session.settlements] == [(0, 1, True)]
    accept(session, second, 0, 1)  # Proton repeats the state when it settles
    link.detach()
    assert (client.left(), session.ended) == ([2, 3], None)


@pytest.mark.parametrize(("fail", "left"), [(False, []), (True, [1])])
@pytest.mark.parametrize("repeats", [False, True])
def test_delivery_may_be_settled_after_its_outcome(repeats: bool, fail: bool, left: list[int]) -> None:
    client = Controller(3)
    _, txn = client.receiver(3), client.declare()
    accept(client.session, txn, 0, 2, settled=False)
    client.session.settle(1, outcome=p.TransactionalState(txn, p.ACCEPTED) if repeats else None)
    assert (client.discharge(txn, fail=fail), client.left()) == ("accepted", left)


@pytest.mark.parametrize("settled", [False, True])
@pytest.mark.parametrize("is_before", [False, True])
def test_commit_fails_if_a_link_has_given_its_deliveries_back(is_before: bool, settled: bool) -> None:
    client = Controller(1)
    link, txn = client.receiver(1), client.declare()
    client.post(client.sender(), txn, numbered(9))
    if is_before:
        link.detach()
        client.site.wait()
    accept(client.session, txn, 0, settled=settled)
    link.detach()
    assert (client.discharge(txn), client.left()) == (ROLLBACK, [0])


def test_commit_fails_after_the_consumer_timeout() -> None:
    site = Site()
    site.declare({"x-consumer-timeout": 1000}, count=1)
    client = Controller(site=site)
    link, txn = client.receiver(1), client.declare()
    accept(client.session, txn, 0)
    site.until(lambda: link.detached, step_ms=100)
    assert (client.discharge(txn), client.left()) == (ROLLBACK, [0])


@pytest.mark.parametrize("settled", [False, True])
def test_commit_fails_if_it_accepts_what_a_timeout_has_released(settled: bool) -> None:
    client = Controller(1)
    link, txn = (
        client.site.receiver(1, session=client.session, properties={"rabbitmq:consumer-timeout": 1000}),
        client.declare(),
    )
    client.site.wait(1500)
    assert not link.detached
    accept(client.session, txn, 0, settled=settled)
    assert (client.discharge(txn), client.left()) == (ROLLBACK, [0])


def test_delivery_belongs_to_one_transaction() -> None:
    client = Controller(1)
    link, first, second = client.receiver(1), client.declare(), client.declare()
    for txn in (first, second):
        accept(client.session, txn, 0, settled=False)
    assert [client.discharge(first), client.discharge(second)] == [ROLLBACK, "accepted"]
    link.detach()
    assert client.left() == []


def test_other_outcomes_wait_for_the_commit_too() -> None:
    site = Site()
    site.declare(name="dead")
    site.declare({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}, count=2)
    client = Controller(site=site)
    _, txn = client.receiver(2), client.declare()
    for each, outcome in enumerate((p.Rejected(), p.RELEASED)):
        client.session.settle(each, outcome=p.TransactionalState(txn, outcome))
    site.wait(200)
    assert (site.ready(), site.ready("dead"), client.discharge(txn)) == (0, 0, "accepted")
    site.wait(200)
    assert (client.left(), client.left("dead")) == ([1], [0])


def test_transaction_outlives_the_leader() -> None:
    site = Site(4)
    site.declare(count=1)
    client = Controller(site=site)
    link, txn = client.receiver(1), client.declare()
    accept(client.session, txn, 0)
    client.post(client.sender(), txn, numbered(1))
    commit = client.link.discharge(txn)
    site.crash(next(node for node, group in site.replicas(1).items() if group.raft.is_leader))
    assert client.answer(commit) == p.ACCEPTED
    link.detach()
    assert client.left() == [1]


# Errors


def test_unknown_ids() -> None:
    client = Controller(1)
    site, link, ended = client.site, client.sender(), client.declare()
    assert [client.discharge(each) for each in (ended, ended, b"other")] == [
        "accepted",
        UNKNOWN_ID,
        UNKNOWN_ID,
    ]
    sent = link.send(numbered(1), txn=ended)
    site.wait()
    assert (name_of(link.outcomes[sent]), link.error) == (UNKNOWN_ID, None)
    client.receiver(1)
    accept(client.session, b"other", 0)
    site.wait()
    assert (client.session.ended.error.condition, client.left()) == (UNKNOWN_ID, [0])


def test_id_is_unknown_to_other_connections_and_coordinators() -> None:
    owner = Controller()
    txn = owner.declare()
    assert Controller(site=owner.site).discharge(txn) == UNKNOWN_ID
    owner.link = owner.sender(p.Coordinator())
    assert owner.discharge(txn) == UNKNOWN_ID


@pytest.mark.parametrize(
    ("message", "condition"),
    [
        (control_message(p.Declare(b"global")), "amqp:not-implemented"),
        (data_message(b"declare"), "amqp:decode-error"),
        (b"junk", "amqp:decode-error"),
        (data_message(bytes(5000)), "amqp:link:message-size-exceeded"),
    ],
    ids=range(4),
)
def test_wrong_control_message_is_rejected_if_the_client_takes_that(message: bytes, condition: str) -> None:
    client = Controller()
    assert name_of(client.answer(client.link.send(message))) == condition
    assert client.discharge(client.declare()) == "accepted"
    source = p.Source(outcomes=("amqp:accepted:list",))
    client.link = client.site.sender(p.Coordinator(), client.session, source=source)
    assert (client.answer(client.link.send(message)), client.link.error.condition) == (None, condition)


def test_settled_control_message_and_a_commit_within_a_message_end_the_coordinator() -> None:
    client = Controller()
    client.answer(client.link.send(control_message(p.Declare()), settled=True))
    assert client.link.error.condition == "amqp:illegal-state"
    client.site.wait()
    client.link = client.sender(p.Coordinator())
    link, txn = client.sender(), client.declare()
    link.start(data_message(b"0")[:3], more=True, state=p.TransactionalState(txn))
    client.answer(client.link.discharge(txn))
    assert client.link.error.condition == ROLLBACK


def test_acquisition_and_management_are_not_transactional() -> None:
    client = Controller(1)
    receiver, requests, txn = client.receiver(0), client.sender("/management"), client.declare()
    receiver.flow(1, properties={"txn-id": txn})
    requests.send(request("DELETE", Q), txn=txn)
    assert client.discharge(txn) == ROLLBACK
    client.site.wait()
    assert {receiver.error.condition, requests.error.condition} == {"amqp:not-implemented"}
    assert (receiver.deliveries, client.left()) == ([], [0])


def test_open_transactions_are_bounded_and_credit_is_renewed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(coordinator, "AMQP10_TRANSACTIONS_MAX", 50)
    client = Controller()
    declared = [client.declare() for _ in range(50)]
    refusal = client.answer(client.link.send(control_message(p.Declare())))
    assert (name_of(refusal), client.discharge(declared[0])) == ("amqp:resource-limit-exceeded", "accepted")
    assert client.declare() not in declared


def test_chain_of_discharges_does_not_nest() -> None:
    """Each transaction shares a link with the next, and the first link waits for the metadata."""
    client, count = Controller(), 150
    session = client.session
    coordinators = [session.sender(p.Coordinator()) for _ in range(count)]
    senders = [
        session.sender(p.Target("news", capabilities=("topic",))),
        *(session.sender(Q) for _ in range(count)),
    ]
    client.site.until(lambda: all(link.credit for link in senders))
    ids = [link.send(control_message(p.Declare())) for link in coordinators]
    client.site.wait()
    for at, (link, each) in enumerate(zip(coordinators, ids, strict=True)):
        for sender in senders[at : at + 2]:
            sender.send(numbered(0), txn=link.outcomes[each].txn_id)
        link.discharge(link.outcomes[each].txn_id, fail=True)
    client.site.until(lambda: not session.unsettled)
    assert (session.client.closed, client.left()) == (None, [])


def test_commit_that_races_with_a_consumer_timeout_does_all_or_nothing() -> None:
    """The delivery of another receiver shares the fate of the commit."""
    site, outcomes = Site(3), set()
    for wait_ms in range(84, 104, 2):
        late, other, out = names = [f"{name}{wait_ms}" for name in ("late", "other", "out")]
        for name in names:
            site.declare({"x-consumer-timeout": 100} if name == late else {}, name=name)
        client = Controller(site=site)
        txn = client.declare()
        client.post(client.sender(f"/queues/{out}"), txn, numbered(0))
        for name in (other, late):
            link = client.receiver(1, f"/queues/{name}")
            client.sender(f"/queues/{name}").send(numbered(0))
            site.until(lambda link=link: link.deliveries)
        accept(client.session, txn, 0, 1)
        site.wait(wait_ms)
        outcomes.add(outcome := client.discharge(txn))
        assert [len(client.left(name)) for name in names] == (
            [0, 0, 1] if outcome == "accepted" else [1, 1, 0]
        )
    assert outcomes == {"accepted", ROLLBACK}
