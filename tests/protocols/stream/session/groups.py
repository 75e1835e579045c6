"""Members of a group with a single active consumer."""

from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import Peer

MEMBER = {"single-active-consumer": "true", "name": "group"}


def try_admit_in_order(member: Peer, start: f.Start = f.NONE, *before: bytes) -> list[bool]:
    """Answer its ConsumerUpdates, and return whether they made it active."""
    updates = member.take(f.CONSUMER_UPDATE)
    member.send(*before, *[f.consumer_update_response(each.correlation_id, start) for each in updates])
    return [each.value[1] for each in updates]
