"""What a declaration needs beyond the metadata's checks, if it has one of `DORMANT_IN_OLD_QUEUES`."""

from typing import Any

from cluster.types import METADATA_GROUP
from node.broker.argument_tables import encode_table
from node.broker.metadata.declare_checks import check_limits_have_key
from node.broker.version import Capability
from node.message.field_types import Table
from node.session.clients.sequencer import Sequencer
from node.session.pending_requests import Script
from node.session.topology.lookup import await_metadata

VERSION_WAIT_MS_MAX = 5_000


def prepare(script: Sequencer[Any], name: str, arguments: Table, group: int) -> Script:
    """Raises 406 for a new queue with a key limit, if neither an argument nor a policy gives it a key."""
    node, vhost = script.session.node, script.session.vhost
    yield from await_metadata(script)
    if node.metadata.topology.queue(vhost, name) is not None:
        return
    yield from _await_version(script, group)
    record = node.metadata.topology.preview_queue_record(vhost, name, encode_table(arguments))
    if record is not None and node.has_version(METADATA_GROUP, Capability.FAIR_QUEUES):
        check_limits_have_key(record, arguments)


def _await_version(script: Sequencer[Any], group: int) -> Script:
    """A new cluster or shard has the first version for a few ticks, in which a queue would count as an old one.

    A rolling upgrade is not waited for. No signal tells of a new version.
    """
    node = script.session.node
    ends_ms = node.now_ms() + VERSION_WAIT_MS_MAX
    while node.now_ms() < ends_ms and (
        not node.has_version(METADATA_GROUP, Capability.POLICIES)
        or node.has_version(METADATA_GROUP, Capability.DORMANT_ARGUMENTS)
        != node.has_version(group, Capability.DORMANT_ARGUMENTS)
    ):
        yield from script.next_tick()
