"""Administrative changes go through a Raft group, and return its reply."""

import asyncio
from contextlib import nullcontext
from functools import partial
from typing import Any

import pytest

from cluster.replication.version import FLOOR
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues import commands
from node.broker.version import NEWEST
from node.errors import PreconditionFailed
from node.management.administration import Administration
from node.management.interfaces import Caller, UnansweredError
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.session.access.token_scopes import Identity
from node.session.topology.queue_creation import create_command
from tests.compatibility.new_arguments import pretend_is_new
from tests.node.parts import context_of, directory_of, groups_of, host_of
from tests.node.single_node import SHARD, SingleNode

TIMEOUT_MS = 10_000
DEDUP_BY_ID = {"x-dedup-by": "id"}
ADMIN = Caller("admin", ("administrator",))


def test_change_is_answered_when_it_is_applied(caplog: pytest.LogCaptureFixture) -> None:
    """The log says who changed what."""
    alone = SingleNode()
    administration = Administration(alone.core, alone.turn)

    async def change() -> None:
        with caplog.at_level("INFO"):
            await administration.submit(
                ADMIN,
                "the users",
                METADATA_GROUP,
                lambda request_id: changes.delete_user(request_id, "guest"),
            )

    asyncio.run(change())
    assert alone.core.metadata.accounts.user("guest") is None
    assert "user 'admin' requested a change: the users" in caplog.text


def test_log_names_no_more_than_the_beginning_of_a_long_change(caplog: pytest.LogCaptureFixture) -> None:
    """An argument may have a megabyte."""
    alone = SingleNode()
    administration = Administration(alone.core, alone.turn)
    with caplog.at_level("INFO"):
        asyncio.run(
            administration.submit(
                ADMIN,
                "x" * 1_000_000,
                METADATA_GROUP,
                lambda request_id: changes.delete_user(request_id, "guest"),
            )
        )
    assert "x" * 100 in caplog.text
    assert len(caplog.text) < 1000


@pytest.mark.parametrize(
    ("missed", "is_refused"),
    [
        (lambda request_id: changes.delete_user(request_id, "guest"), False),
        (lambda request_id: changes.set_permissions(request_id, "guest", "/", "", "", ""), False),
        (lambda request_id: changes.delete_user(request_id, "admin"), True),
        (lambda request_id: changes.set_permissions(request_id, "admin", "/", "", "", ""), True),
    ],
)
def test_caller_at_a_node_that_lags_is_refused_only_if_its_own_account_has_changed(
    missed, is_refused
) -> None:
    alone = SingleNode()
    core, administration = alone.core, Administration(alone.core, alone.turn)

    def change(caller, command):
        asyncio.run(administration.submit(caller, "a change", METADATA_GROUP, command))

    change(ADMIN, lambda request_id: changes.add_user(request_id, "admin", b"", b"", ("administrator",)))
    core.lease.expect(core.lease.index + 1)
    caller = administration.caller(Identity("admin"))
    change(ADMIN, missed)
    with pytest.raises(UnansweredError, match="repeat the request") if is_refused else nullcontext():
        change(caller, lambda request_id: changes.add_vhost(request_id, "new"))
    assert ("new" in core.metadata.vhosts.names()) != is_refused


def test_change_without_a_quorum_times_out() -> None:
    """The caller must not wait forever."""
    alone = SingleNode()

    def pass_the_deadline() -> None:
        alone.now_ms += TIMEOUT_MS + 1
        host_of(alone.core).tick(alone.now_ms)
        alone.core.frontend.tick()

    administration = Administration(alone.core, pass_the_deadline)
    with pytest.raises(UnansweredError):
        asyncio.run(
            administration.submit(
                ADMIN,
                "the users",
                METADATA_GROUP,
                lambda request_id: changes.delete_user(request_id, "guest"),
            )
        )


def test_new_argument_is_refused_while_nodes_run_the_last_release(monkeypatch) -> None:
    pretend_is_new(monkeypatch, "x-dedup-by")
    alone = SingleNode(FLOOR)
    alone.declare("jobs")
    administration = Administration(alone.core, alone.turn)
    with pytest.raises(PreconditionFailed, match="newest release"):
        asyncio.run(administration.change_queue(ADMIN, "/", "jobs", DEDUP_BY_ID))


def test_request_waits_for_the_behaviour_version_of_a_new_cluster(monkeypatch) -> None:
    """All of them run this release, but the cluster has not come to its version yet."""
    pretend_is_new(monkeypatch, "x-dedup-by")
    alone = SingleNode(NEWEST)
    alone.declare("jobs")
    alone.wait(40)
    groups = groups_of(alone.core).values()
    for group in groups:
        group.machine.version = FLOOR

    async def change() -> None:
        administration = Administration(alone.core, alone.turn)
        changing = asyncio.create_task(administration.change_queue(ADMIN, "/", "jobs", DEDUP_BY_ID))
        await asyncio.sleep(0)
        assert not changing.done()
        for group in groups:
            group.machine.version = NEWEST
        await changing

    asyncio.run(change())
    record = alone.core.metadata.topology.queue("/", "jobs")
    assert record is not None
    assert record.settings.dedup_by == "id"


def test_arguments_of_a_queue_change_while_it_runs() -> None:
    """They are in force when the answer comes. The leader reads what the messages that are there need."""
    alone = SingleNode(NEWEST)
    alone.declare("jobs")
    alone.wait(40)
    record = alone.core.metadata.topology.queue("/", "jobs")
    assert record is not None
    packed = pack_record("", "jobs", BasicProperties(), b"ten bytes.")
    for _ in range(3):
        alone.core.submit(
            SHARD, commands.enqueue(0, commands.pack_targets([record.uid]), 2, [packed, packed])
        )
    alone.turn()
    machine = alone.core.shards[SHARD]
    administration = Administration(alone.core, alone.turn)
    asyncio.run(administration.change_queue(ADMIN, "/", "jobs", {"x-max-length": 5}))
    assert machine.counts(record.uid)[0] == 5
    asyncio.run(administration.change_queue(ADMIN, "/", "jobs", {"x-max-length-bytes": 40}))
    alone.wait(2)
    assert machine.counts(record.uid)[0] == 4
    asyncio.run(administration.change_queue(ADMIN, "/", "jobs", {"x-message-ttl": 1000}))
    alone.wait(10)
    assert machine.counts(record.uid)[0] == 4
    alone.wait(20)
    assert machine.counts(record.uid)[0] == 0
    for value, reason in ((-1, "value_negative"), (1 << 70, f"invalid arguments: {1 << 70} is out of range")):
        with pytest.raises(PreconditionFailed, match=reason):
            asyncio.run(administration.change_queue(ADMIN, "/", "jobs", {"x-max-length": value}))
    assert alone.core.frontend.open_requests == 0


def set_policy(alone: SingleNode, definition: dict[str, Any]) -> None:
    made = Administration(alone.core, alone.turn).change(
        ADMIN,
        "",
        lambda request_id: changes.set_policy(request_id, "/", "p", pattern="^j", definition=definition),
    )
    asyncio.run(made)


def test_policy_applies_to_existing_messages() -> None:
    """As if the queues' own arguments had changed; it is in force when the answer comes."""
    alone = SingleNode(NEWEST)
    for name in ("jobs", "other"):
        alone.declare(name)
    alone.wait(40)
    uids = [record.uid for record in alone.core.metadata.topology.queues("/")]
    packed = pack_record("", "jobs", BasicProperties(), b"x")
    four = commands.enqueue(0, commands.pack_targets(uids), 4, [packed] * 4)
    alone.core.submit(SHARD, four)
    alone.turn()
    machine = alone.core.shards[SHARD]
    set_policy(alone, {"max-length": 3})
    set_policy(alone, {"max-length": 2})
    assert [machine.counts(uid)[0] for uid in uids] == [2, 4]
    clear = Administration(alone.core, alone.turn).change(
        ADMIN, "", lambda request_id: changes.clear_policy(request_id, "/", "p")
    )
    asyncio.run(clear)
    alone.core.submit(SHARD, four)
    alone.turn()
    assert [machine.counts(uid)[0] for uid in uids] == [6, 8]


@pytest.mark.parametrize("is_deletion", [False, True])
def test_older_creation_does_not_undo_an_answered_policy(is_deletion: bool) -> None:
    """Another node may have sent the shard the queue's creation before the change, and that may arrive after it."""
    alone = SingleNode(NEWEST)
    metadata, machine = alone.core.metadata, alone.core.shards[SHARD]
    set_policy(alone, {"max-length": 3})
    alone.declare("jobs")
    (record,) = metadata.topology.queues("/")
    assert not machine.has_queue(record.uid)
    older_arguments, on_its_way = record.effective_arguments, create_command(metadata, record)
    if is_deletion:
        administration = Administration(alone.core, alone.turn)
        asyncio.run(administration.change(ADMIN, "", partial(changes.clear_policy, vhost="/", name="p")))
    else:
        set_policy(alone, {"dead-letter-exchange": "dead"})
    alone.core.submit(SHARD, on_its_way)
    alone.turn()
    assert machine.arguments_of(record.uid)[0] == record.effective_arguments != older_arguments


def test_reconciler_syncs_a_policy_to_the_shard() -> None:
    """The node that set it may have died since; each queue is synced once."""
    alone = SingleNode(NEWEST)
    alone.declare("jobs", "jars")
    alone.wait(40)
    made = changes.set_policy(0, "/", "p", pattern="^j", definition={"max-length": 3})
    alone.core.submit(METADATA_GROUP, made)
    alone.wait(40)
    machine = alone.core.shards[SHARD]
    for record in alone.core.metadata.topology.queues("/"):
        followed = machine.arguments_of(record.uid)
        assert followed is not None
        assert followed[0] == record.effective_arguments != record.table
    submitted = directory_of(alone.core)[SHARD].pipeline.submitted
    alone.wait(40)
    assert directory_of(alone.core)[SHARD].pipeline.submitted == submitted


def test_request_waits_for_the_metadata_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a majority, its node knows what was changed on others. Without one, people still want to see the cluster."""
    monkeypatch.setattr("node.management.administration.METADATA_WAIT_S_MAX", 0.01)
    alone = SingleNode()
    cut_off = Administration(alone.core, lambda: None)
    asyncio.run(cut_off.await_metadata())
    assert not context_of(alone.core).metadata_sync.need()
    asyncio.run(Administration(alone.core, alone.turn).await_metadata())
    assert context_of(alone.core).metadata_sync.need()
