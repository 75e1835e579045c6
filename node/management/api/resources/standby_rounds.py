"""`/api/standby/rounds`: what has changed since the instant that a standby holds."""

from pydantic import Field

from cluster.backup.manager import ROUND_STALLED_MS_MAX
from cluster.backup.rounds import RoundRequest, Since
from node.broker.metadata.ancestors import ancestors_of
from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.byte_stream import ByteStream


class RoundBody(Model):
    lineage: str = Field("", description="From the header of the last round.")
    groups: list[list[Count]] = Field(
        default_factory=list, description="By group, the index, the incarnation and the mark of that round."
    )


class StandbyRounds(Resource, path="standby/rounds", write_tag=Tag.STANDBY, serves_retired=True):
    """The rounds by which a standby follows this cluster."""

    @takes(RoundBody)
    async def post(self, request: ApiRequest) -> ByteStream:
        """Take a consistent cut over all groups, and stream what the standby lacks of it. The format is internal."""
        body = request.body(RoundBody)
        if any(len(numbers) != len(Since._fields) or max(numbers) >> 64 for numbers in body.groups):
            raise errors.bad_request("each of groups must be an index, an incarnation and a mark")
        await request.require(Behaviour.RELEASE_1_0)
        held = RoundRequest(body.lineage, [Since(*numbers) for numbers in body.groups])
        frames = request.node.backups.round(request.caller.name, held, ancestors_of(request.metadata))
        return ByteStream(await anext(frames), frames, ROUND_STALLED_MS_MAX / 1000)
