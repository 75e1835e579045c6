"""The resources of the API: each class registers itself under its path. Which one a request means is found here."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, ClassVar, TypeAlias

from node.management.api.request import Tag
from node.management.api.responses.pagination import Listing

METHODS = ("GET", "PUT", "POST", "DELETE", "PATCH")


class Created:
    """The answer 201. Args: location: where the new thing is; None: where it was put."""

    __slots__ = ("location",)

    def __init__(self, location: str | None = None) -> None:
        self.location = location


class Failed:
    """The answer 503 of a check. Args: body: in JSON."""

    __slots__ = ("body",)

    def __init__(self, body: dict[str, Any]) -> None:
        self.body = body


class Payload:
    """The answer 200 that is no JSON, but bytes of a client. Args: body: a browser saves it, and never shows it."""

    __slots__ = ("body",)

    def __init__(self, body: bytes) -> None:
        self.body = body


class LargeRows:
    """The answer 200 that is a list in JSON. Args: rows: each can take megabytes, so they are sent one by one."""

    __slots__ = ("rows",)

    def __init__(self, rows: Iterator[Any]) -> None:
        self.rows = rows


class EventStream:
    """The answer 200 that goes on for a while. Args: questions: whose answers are sent again and again."""

    __slots__ = ("questions",)

    def __init__(self, questions: Sequence[str]) -> None:
        self.questions = questions


Answer: TypeAlias = (
    Listing[Any] | dict[str, Any] | list[Any] | LargeRows | Payload | EventStream | Created | Failed | None
)
"""What a method may return. `Created` is 201, `Failed` 503, None 204, and all others are 200."""


class Resource:
    """What stands under one path.

    A subclass has a coroutine for each method that it knows: get, put, post, delete, patch. Each takes a `ApiRequest`
    and returns an `Response`. The description of the API says what its type says, so name only what it does return.

    Args:
        path: below `/api`. A part in braces is a name, which the call knows by the word in the braces.
        sees: what a user must be for GET.
        changes: what a user must be for the other methods.
        is_long: its answers can take many megabytes. A user gets one at a time.
        is_bulk: it carries all definitions. So its body may be as large as the node's memory allows, and a request
            may take as long as it needs.
        operation: the OpenAPI operation id without its method; by default the name of the class. Generated clients
            depend on it, so a class that is renamed gives its old name here.
    """

    registered: ClassVar[list["Resource"]] = []
    parts: ClassVar[tuple[str, ...]]
    sees: ClassVar[Tag]
    changes: ClassVar[Tag]
    is_long: ClassVar[bool]
    is_bulk: ClassVar[bool]
    is_deprecated: ClassVar[bool]
    operation: ClassVar[str]

    def __init_subclass__(
        cls,
        path: str,
        sees: Tag = Tag.MANAGEMENT,
        changes: Tag = Tag.MANAGEMENT,
        *,
        is_long: bool = False,
        is_bulk: bool = False,
        is_deprecated: bool = False,
        operation: str = "",
    ) -> None:
        """Register the class."""
        cls.parts = tuple(path.split("/"))
        cls.sees = sees
        cls.changes = changes
        cls.is_long = is_long
        cls.is_bulk = is_bulk
        cls.is_deprecated = is_deprecated
        cls.operation = operation or cls.__name__
        Resource.registered.append(cls())
        # A word goes before a name: `users/without-permissions` is no user.
        Resource.registered.sort(key=lambda each: [part.startswith("{") for part in each.parts])

    @property
    def allowed(self) -> list[str]:
        """The methods that this resource knows, as the header Allow names them."""
        known = [method for method in METHODS if hasattr(self, method.lower())]
        return ["HEAD", *known, "OPTIONS"] if "GET" in known else [*known, "OPTIONS"]

    def match(self, parts: Sequence[str]) -> dict[str, str] | None:
        """The names in a path; None if the path is not this resource's."""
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
    """The resource of a path, and the names in the path."""
    for resource in Resource.registered:
        names = resource.match(parts)
        if names is not None:
            return resource, names
    return None
