"""The base class of resources, the results that their handlers return, and path routing."""

from bisect import insort
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from node.broker.metadata.conditions import Subject
from node.management.api.parsing.models import INPUTS_BY_HANDLER, Inputs
from node.management.api.request import ApiRequest, Tag
from node.management.api.responses.byte_stream import ByteStream
from node.management.api.responses.pagination import Listing

METHODS = ("GET", "PUT", "POST", "DELETE", "PATCH")

LARGE_MESSAGE_BYTES = 16 << 20
"""What a message is taken to have before it is read."""


@dataclass(slots=True)
class Created:
    """201, with a Location header if one is given."""

    location: str | None = None


@dataclass(slots=True)
class HealthCheckFailed:
    """503 from a health check, with a JSON body."""

    body: dict[str, Any]


@dataclass(slots=True)
class Payload:
    """200 with a message's raw bytes, as an attachment, so that a browser never renders them."""

    body: bytes


@dataclass(slots=True)
class LargeRows:
    """200 with a JSON list that is streamed row by row, because each row can take megabytes."""

    rows: Iterator[Any]


@dataclass(slots=True)
class EventStream:
    """200 with server-sent events: the responses for `paths`, whenever they change."""

    paths: Sequence[str]


type Result = (
    Listing[Any]
    | dict[str, Any]
    | list[Any]
    | LargeRows
    | Payload
    | EventStream
    | ByteStream
    | Created
    | HealthCheckFailed
    | None
)
"""What a handler may return; None is 204."""


class Resource:
    """The handlers of one path. Defining a subclass registers it.

    A handler is a coroutine named get, put, post, delete or patch. It takes an `ApiRequest`
    and returns a `Result`. OpenAPI shows its docstring and return type, so annotate only what it does return.

    Args:
        path: below `/api`. A segment in braces is a path parameter.
        read_tag: required for GET.
        write_tag: required for the other methods. Both tags are inherited.
        is_long: its responses can take many megabytes, so each user gets one at a time.
        is_bulk: it transfers all definitions: the body limit scales with memory, and there is no timeout.
        serves_retired: none of its methods changes messages or definitions, so a retired cluster allows them all.
        operation: the OpenAPI operation id without its method; by default the name of the class. Generated clients
            depend on it, so a class that is renamed gives its old name here.

    `message_bytes` is about the most that a handler reads of messages. A request waits until there is room for that.
    """

    registered: ClassVar[list[Resource]] = []
    message_bytes: ClassVar[int] = 0
    parts: ClassVar[tuple[str, ...]]
    read_tag: ClassVar[Tag] = Tag.MANAGEMENT
    write_tag: ClassVar[Tag] = Tag.MANAGEMENT
    is_long: ClassVar[bool]
    is_bulk: ClassVar[bool]
    serves_retired: ClassVar[bool]
    operation: ClassVar[str]

    def __init_subclass__(
        cls,
        path: str,
        read_tag: Tag | None = None,
        write_tag: Tag | None = None,
        *,
        is_long: bool = False,
        is_bulk: bool = False,
        serves_retired: bool = False,
        operation: str = "",
    ) -> None:
        cls.parts = tuple(path.split("/"))
        cls.read_tag = read_tag or cls.read_tag
        cls.write_tag = write_tag or cls.write_tag
        cls.is_long = is_long
        cls.is_bulk = is_bulk
        cls.serves_retired = serves_retired
        cls.operation = operation or cls.__name__
        # Literal segments match before parameters: `users/without-permissions` is not a user.
        insort(Resource.registered, cls(), key=lambda each: [part.startswith("{") for part in each.parts])

    @property
    def is_health_check(self) -> bool:
        """A health check, which must not wait for an election: its caller may allow it only a second."""
        return self.parts[0] in ("health", "healthchecks")

    @property
    def allowed(self) -> list[str]:
        """For the header Allow."""
        methods = [method for method in METHODS if hasattr(self, method.lower())]
        return ["HEAD", *methods, "OPTIONS"] if "GET" in methods else [*methods, "OPTIONS"]

    def subject(self, request: ApiRequest) -> Subject | None:  # noqa: ARG002 - for overrides
        """The object that the request is about. A GET then has its ETag, and the other methods take conditions."""
        return None

    @property
    def has_subject(self) -> bool:
        return type(self).subject is not Resource.subject

    def inputs(self, method: str) -> Inputs:
        """What the handler of an allowed method has declared with `takes`."""
        return INPUTS_BY_HANDLER.get(getattr(type(self), method.lower()), Inputs())

    def match(self, parts: Sequence[str]) -> dict[str, str] | None:
        """The path parameters; None if the path is not this resource's."""
        if len(parts) != len(self.parts):
            return None
        names = {}
        for own, part in zip(self.parts, parts, strict=True):
            if own.startswith("{"):
                names[own[1:-1]] = part
            elif own != part:
                return None
        return names


def find(parts: Sequence[str]) -> tuple[Resource, Mapping[str, str]] | None:
    """The resource of a path, and the path parameters."""
    for resource in Resource.registered:
        names = resource.match(parts)
        if names is not None:
            return resource, names
    return None
