"""`/api/stream/super-streams/...`: creates a super stream as the stream protocol does, in the form of RabbitMQ."""

from collections.abc import Generator
from typing import Any

from pydantic import Field

from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Count, Model, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.protocols.stream.session import super_streams
from node.protocols.stream.session.super_streams import PARTITIONS_MAX
from node.protocols.stream.wire.codes import Code
from node.protocols.stream.wire.requests import CreateSuperStream
from node.session.channels.channel import ClientChannel


class SuperStreamBody(Model):
    may_be_empty = False
    partitions: Count | None = Field(None, description="Their binding keys are the numbers from 0.")
    binding_keys: str | None = Field(None, alias="binding-keys", description="Separated by commas.")
    arguments: Arguments = Field({}, description="Without `x-`, such as `max-age`.")


class SuperStream(Resource, path="stream/super-streams/{vhost}/{exchange}"):
    """One super stream: an exchange with a stream `NAME-KEY` for each binding key."""

    @takes(SuperStreamBody)
    async def put(self, request: ApiRequest) -> None:
        """Create it with a number of `partitions`, or with `binding-keys`. One that exists is refused."""
        body, name = request.body(SuperStreamBody), request["exchange"]
        keys, arguments = _binding_keys(body), {key: str(value) for key, value in body.arguments.items()}
        if any(len(check_unicode("a name", f"{name}-{key}")) > NAME_BYTES_MAX for key in keys):
            raise errors.bad_request(f"the name of a partition, NAME-KEY, has at most {NAME_BYTES_MAX} bytes")
        for value in arguments.values():
            check_unicode("an argument", value)
        async with request.client() as client:
            code = await client.run(_create, "exchange", name, keys=keys, arguments=arguments)
        if code is not Code.OK:
            raise errors.bad_request(f"exchange '{name}' exists already: delete it, or choose another name")


def _binding_keys(body: SuperStreamBody) -> list[str]:
    if (body.partitions is None) == (body.binding_keys is None):
        raise errors.bad_request("give either partitions or binding-keys")
    if (body.partitions or (body.binding_keys or "").count(",") + 1) > PARTITIONS_MAX:
        raise errors.bad_request(f"a super stream has at most {PARTITIONS_MAX} partitions")
    if body.binding_keys is None:
        return [str(number) for number in range(body.partitions or 0)]
    return [key for each in body.binding_keys.split(",") if (key := each.strip())]


def _create(
    channel: ClientChannel, name: str, *, keys: list[str], arguments: dict[str, str]
) -> Generator[None, Any, Code]:
    request = CreateSuperStream(0, name, [f"{name}-{key}" for key in keys], keys, arguments)
    return Code((yield from super_streams.create(channel, request))[0])
