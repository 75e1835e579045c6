"""What `NodeCore` answers for the sessions."""

from cluster.replication.version import FIRST
from cluster.types import METADATA_GROUP, TRANSIENT_GROUP_BASE
from node.broker.effects import QueueState, Rejection
from node.broker.queues import commands
from node.broker.version import NEWEST
from node.session.pending_requests import Script, Task
from tests.node.parts import replica_at, requests_of
from tests.node.single_node import FIRST_UID, SHARD, SingleNode


def test_queue_query_writes_no_log_entry() -> None:
    """To declare a queue again, or passively, writes nothing to its shard."""
    node = SingleNode()
    core, transient, config = node.core, TRANSIENT_GROUP_BASE + 1, commands.QueueConfig().encode()
    for group in (SHARD, transient):
        core.submit(group, commands.create_queue(0, FIRST_UID, config))
        core.submit(group, commands.enqueue(0, commands.pack_targets([FIRST_UID]), 3, [bytes(24)]))
    node.turn()
    applied = replica_at(core, SHARD).applied
    replies = []

    def query(task: Task, group: int, uid: int) -> Script:
        core.query_queue(group, uid, task.request(group))
        replies.append((yield))

    for group in (SHARD, transient):
        for uid in (FIRST_UID, FIRST_UID + 1):
            requests_of(core).run(query, group, uid)
    core.flush(node.now_ms)
    assert sorted(replies, key=str) == sorted([QueueState(3, 0), Rejection.NO_QUEUE] * 2, key=str)
    assert replica_at(core, SHARD).applied == applied
    assert not core._queue_queries


def test_has_version_follows_the_group() -> None:
    """A transient group has no log, so it goes by the metadata's version."""
    groups = (METADATA_GROUP, SHARD, TRANSIENT_GROUP_BASE + 1)
    for version, is_known in ((FIRST, False), (NEWEST, True)):
        core = SingleNode(version).core
        assert [core.has_version(group, NEWEST) for group in groups] == [is_known] * 3
        assert all(core.has_version(group, FIRST) for group in groups)
