"""`/api/standby/rounds`: what has changed since the instant that a standby holds."""

import uuid

from pydantic import Field

from cluster.backup.manager import ROUND_STALLED_MS_MAX
from cluster.backup.rounds import BaseCut, PartialCopy, ReceivedUpTo, RoundRequest
from node.broker.metadata.ancestors import ancestors_of
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.byte_stream import ByteStream
from node.management.held_answers import ReaderId


class PartialBody(Model):
    lineage: str
    is_full: bool
    groups: list[list[Count]]


class RoundBody(Model):
    lineage: str = Field("", description="From the header of the last round.")
    groups: list[list[Count]] = Field(
        default_factory=list, description="By group, the index, the incarnation and the mark of that round."
    )
    partial: PartialBody | None = Field(None, description="The entries that broken rounds have brought.")
    reader: str = Field("", max_length=64, description="Random for each process of a standby.")
    attempt: Count = Field(0, description="Counts the requests of that process.")
    broken_attempt: Count = Field(
        0, description="The one whose answer is to go on, if the node still has it."
    )
    offset: Count = Field(0, description="How many bytes of that answer have arrived.")


class StandbyRounds(Resource, path="standby/rounds", write_tag=Tag.STANDBY, serves_retired=True):
    """The rounds by which a standby follows this cluster."""

    @takes(RoundBody)
    async def post(self, request: ApiRequest) -> ByteStream:
        """Take a consistent cut over all groups, and stream what the standby lacks of it. The format is internal."""
        body = request.body(RoundBody)
        held = RoundRequest(
            body.lineage, _parse_groups(BaseCut, body.groups, "an index, an incarnation and a mark")
        )
        if (partial := body.partial) is not None:
            received = _parse_groups(ReceivedUpTo, partial.groups, "two indexes and an incarnation")
            held = held._replace(partial=PartialCopy(partial.lineage, partial.is_full, received))
        if body.reader:
            held = held._replace(attempt=body.attempt, broken_attempt=body.broken_attempt, offset=body.offset)
        reader = ReaderId(request.caller.name, body.reader or uuid.uuid4().hex)
        frames = request.node.backups.round(reader, held, ancestors_of(request.metadata))
        return ByteStream(await anext(frames), frames, ROUND_STALLED_MS_MAX / 1000)


def _parse_groups[T: (BaseCut, ReceivedUpTo)](
    kind: type[T], groups: list[list[int]], what: str
) -> tuple[T, ...]:
    if any(len(numbers) != len(kind._fields) or max(numbers) >> 64 for numbers in groups):
        raise errors.bad_request(f"each of groups must be {what}")
    return tuple([kind(*numbers) for numbers in groups])
