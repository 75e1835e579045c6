"""The groups that a node leads converge on the metadata."""

from cluster.types import METADATA_GROUP, TRANSIENT_GROUP_BASE
from node.broker.metadata import changes
from node.broker.metadata.records import DIRECT_REPLY_UID_BIT
from node.broker.queues import commands
from node.control.reconciler import SYNCS_PER_TICK_MAX
from tests.node.parts import directory_of, transients_of
from tests.node.single_node import FIRST_UID, SHARD, SingleNode


def advance_uids(node: SingleNode) -> None:
    """The metadata gives out a uid above `FIRST_UID`."""
    node.core.submit(METADATA_GROUP, changes.add_vhost(0, "later"))
    node.turn()


def test_missing_queues_are_created() -> None:
    node = SingleNode()
    node.declare("a", "b")
    machine = node.core.shards[SHARD]
    assert list(machine.queue_uids()) == []
    node.wait(20)
    assert list(machine.queue_uids()) == sorted(record.uid for record in node.core.metadata.topology.queues())
    assert len(machine.queue_uids()) == 2


def test_orphans_are_deleted() -> None:
    """A queue whose declaration this node has not applied yet is no orphan."""
    node = SingleNode()
    advance_uids(node)
    unseen = 1 << 40
    for uid in (FIRST_UID, unseen):
        node.core.submit(SHARD, commands.create_queue(0, uid, commands.QueueConfig().encode()))
    node.turn()
    assert list(node.core.shards[SHARD].queue_uids()) == [FIRST_UID, unseen]
    node.wait(20)
    assert list(node.core.shards[SHARD].queue_uids()) == [unseen]


def test_sweep_is_bounded_per_tick_and_converges() -> None:
    node = SingleNode()
    node.declare(*(f"q{number}" for number in range(SYNCS_PER_TICK_MAX + 1)))
    while not node.core.shards[SHARD].queue_uids():
        node.wait(1)
    assert len(node.core.shards[SHARD].queue_uids()) == SYNCS_PER_TICK_MAX
    node.wait(1)
    assert len(node.core.shards[SHARD].queue_uids()) == SYNCS_PER_TICK_MAX + 1


def test_converged_shard_gets_no_command() -> None:
    node = SingleNode()
    node.declare(*(f"q{number}" for number in range(10)))
    node.wait(20)
    submitted = directory_of(node.core)[SHARD].pipeline.submitted
    node.wait(60)
    assert directory_of(node.core)[SHARD].pipeline.submitted == submitted


def test_deletion_is_not_repeated_in_a_shard_that_has_done_it() -> None:
    """A session deletes in the shard first, and then in the metadata."""
    node = SingleNode()
    node.declare("q")
    node.wait(20)
    (uid,) = node.core.shards[SHARD].queue_uids()
    node.core.submit(SHARD, commands.delete_queue(0, uid, if_unused=False, if_empty=False))
    node.turn()
    submitted = directory_of(node.core)[SHARD].pipeline.submitted
    node.core.submit(METADATA_GROUP, changes.delete_queue(0, uid))
    node.turn()
    assert node.core.metadata.topology.queue_by_uid(uid) is None
    assert directory_of(node.core)[SHARD].pipeline.submitted == submitted


def test_queues_of_a_deleted_vhost_are_deleted_in_their_shard() -> None:
    node = SingleNode()
    node.declare("q")
    node.wait(20)
    node.core.submit(METADATA_GROUP, changes.delete_vhost(0, "/"))
    node.turn()
    assert list(node.core.shards[SHARD].queue_uids()) == []


def test_expired_auto_delete_queue_is_deleted_without_waiting_for_a_pass() -> None:
    node = SingleNode()
    node.declare("q", auto_delete=True)
    node.wait(20)
    (uid,) = node.core.shards[SHARD].queue_uids()
    attach = commands.attach(0, 1, 2, uid, prefetch=0, no_ack=False, exclusive=False, priority=0)
    node.core.submit(SHARD, attach)
    node.core.submit(SHARD, commands.detach(0, 2))
    node.turn()
    assert node.core.metadata.topology.queue_by_uid(uid) is None
    assert not node.core.shards[SHARD].has_leader_tasks


def test_orphaned_transient_queue_is_deleted() -> None:
    """A node is not notified of the exclusive queues that end with its epoch."""
    node = SingleNode()
    advance_uids(node)
    core, transient = node.core, TRANSIENT_GROUP_BASE + 1
    core.submit(transient, commands.create_queue(0, FIRST_UID, commands.QueueConfig(exclusive=True).encode()))
    core.submit(transient, commands.enqueue(0, commands.pack_targets([FIRST_UID]), 1, [bytes(30)]))
    node.turn()
    machine = core.queues[transient]
    assert machine.has_queue(FIRST_UID)
    node.wait(20)
    assert not machine.has_queue(FIRST_UID)
    assert transients_of(core).own.entries == {}


def test_direct_reply_queue_is_no_orphan() -> None:
    """It is never in the metadata, and lives until its consumer goes."""
    node = SingleNode()
    core, transient, uid = node.core, TRANSIENT_GROUP_BASE + 1, DIRECT_REPLY_UID_BIT | 1
    core.submit(transient, commands.create_queue(0, uid, commands.QueueConfig(auto_delete=True).encode()))
    core.submit(
        transient, commands.attach(0, 1, 2, uid, prefetch=0, no_ack=True, exclusive=False, priority=0)
    )
    node.wait(60)
    machine = core.queues[transient]
    assert machine.has_queue(uid)
    core.submit(transient, commands.close_session(0, 1))
    node.wait(1)
    assert not machine.has_queue(uid)
    assert not machine.has_leader_tasks


def test_stale_arguments_are_updated() -> None:
    """The node that changed them may have died before it updated the shard. The next pass does it, once."""
    node = SingleNode()
    node.declare("q")
    node.wait(20)
    node.core.submit(METADATA_GROUP, changes.change_queue(0, "/", "q", {"x-max-length": 3}))
    node.turn()
    machine = node.core.shards[SHARD]
    (uid,) = machine.queue_uids()
    before = machine.arguments_of(uid)
    assert before is not None
    assert before[1] == 0
    node.wait(20)
    record = node.core.metadata.topology.queue_by_uid(uid)
    assert record is not None
    after = machine.arguments_of(uid)
    assert after is not None
    assert after[0] == record.effective_arguments != record.table
    submitted = directory_of(node.core)[SHARD].pipeline.submitted
    node.wait(40)
    assert directory_of(node.core)[SHARD].pipeline.submitted == submitted


def test_queue_is_created_with_its_effective_arguments() -> None:
    """The change may have come before anybody used the queue."""
    node = SingleNode()
    node.declare("q")
    node.core.submit(METADATA_GROUP, changes.change_queue(0, "/", "q", {"x-max-length": 3}))
    node.turn()
    node.wait(20)
    machine = node.core.shards[SHARD]
    (uid,) = machine.queue_uids()
    after = machine.arguments_of(uid)
    assert after is not None
    assert after[1] > 0
