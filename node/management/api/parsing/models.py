"""Pydantic models for request bodies and query strings. One model validates a request and describes it in OpenAPI.

Validation is strict, except for the spellings that RabbitMQ accepts, which the types here list. Unknown keys are
ignored, except by an `ExactModel`: RabbitMQ's tools send some. A body may hold a million values, so lists and objects
are checked by plain validators, which copy nothing and stop at the first error.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import fields
from functools import partial
from typing import Annotated, Any, ClassVar, Final, Literal, NamedTuple, Self

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    GetPydanticSchema,
    PlainValidator,
    ValidationError,
    WithJsonSchema,
)

from node.errors import drop_traceback
from node.limits import TAG_SIZE_MAX, TAGS_MAX
from node.management.api import errors
from node.management.api.parsing.json_reader import VALUES_MAX
from node.message.properties import BasicProperties
from node.units import has_unit, parse_duration_in, parse_duration_ms, parse_size

LONG_DIGITS_MAX: Final = 18
_EXPECTED_BY_ERROR_TYPE: Final = {"string_type": "a string", "int_type": "an integer"}
"""By pydantic's error type."""
_STRING_LIST_SCHEMA: Final = {"type": "array", "items": {"type": "string"}}


class Model(BaseModel):
    """Base of all bodies and query strings. A validator raises ValueError with what its field must be."""

    model_config = ConfigDict(strict=True, defer_build=True)
    may_be_empty: ClassVar[bool] = True
    """False: OpenAPI marks the body as required although each of its fields is optional."""

    @classmethod
    def field_names(cls) -> list[str]:
        """Its fields, as a request spells them."""
        return [field.alias or name for name, field in cls.model_fields.items()]

    @classmethod
    def parse(cls, values: Mapping[str, Any]) -> Self:
        """Raises 400 with all missing keys, in RabbitMQ's format, or else with the first invalid value."""
        try:
            return cls.model_validate(values)
        except ValidationError as error:
            problems = error.errors(include_url=False)
        for problem in problems:
            if cause := problem.get("ctx", {}).get("error"):
                drop_traceback(cause)
        if unknown := [each["loc"][0] for each in problems if each["type"] == "extra_forbidden"]:
            raise errors.bad_request(f"there is no field {unknown[0]!r}, only {', '.join(cls.field_names())}")
        if missing := [f"{{key_missing,{each['loc'][0]}}}" for each in problems if each["type"] == "missing"]:
            raise errors.bad_request(f"[{','.join(missing)}]")
        first = problems[0]
        if not first["loc"]:
            raise errors.bad_request("the name of a field is not valid Unicode")
        context = first.get("ctx", {})
        expected = (
            context.get("error")
            or context.get("expected")
            or _EXPECTED_BY_ERROR_TYPE.get(first["type"], "valid")
        )
        field = str(first["loc"][0])
        raise errors.bad_request(f"{field} must be {expected}", {field: f"must be {expected}"})


class ExactModel(Model):
    """A body that says what to destroy or to move. An unknown or repeated field is refused: it may be a condition."""

    model_config = ConfigDict(extra="forbid")


class Inputs(NamedTuple):
    body: type[Model] | None = None
    query: type[Model] | None = None
    ranges: tuple[str, ...] = ()
    has_messages: bool = False


INPUTS_BY_HANDLER: Final[dict[object, Inputs]] = {}


def takes[Handler](
    body: type[Model] | None = None,
    *,
    query: type[Model] | None = None,
    ranges: tuple[str, ...] = (),
    has_messages: bool = False,
) -> Callable[[Handler], Handler]:
    """Register the models of a handler for OpenAPI. `ranges` are the prefixes of its `SampleRange`s.

    With `has_messages`, the body is no JSON, and the handler gets its bytes: see node/message/dumped.py.

    The handler parses them itself (`ApiRequest.body`, `ApiRequest.params`), so that it decides whether a 401 or a 404
    comes before a 400.
    """

    def register(handler: Handler) -> Handler:
        INPUTS_BY_HANDLER[handler] = Inputs(body, query, ranges, has_messages)
        return handler

    return register


def falsy_as(default: object) -> BeforeValidator:
    """Accept null, false, 0, "", [] and {} for `default`. PHP and Lua, for example, write an empty object as []."""
    return BeforeValidator(lambda value: value or default)


def one_of(choices: Iterable[str]) -> GetPydanticSchema:
    """Like `Literal`, for choices that are defined elsewhere."""
    return GetPydanticSchema(lambda _type, schema_of: schema_of(Literal[tuple(choices)]))


def check_unicode(name: str, text: str) -> bytes:
    """Encode as UTF-8. Raises 400 for a lone surrogate, which JSON can express and UTF-8 cannot."""
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        raise errors.bad_request(f"{name} is not valid Unicode") from None


def is_number(text: str, digits_max: int = 9) -> bool:
    """Decimal digits only. `int` would also take signs, blanks and the digits of other scripts."""
    return text.isascii() and text.isdigit() and len(text) <= digits_max


def _flag(value: Any) -> bool:
    if value not in (True, "true", False, "false", "", None):
        raise ValueError(f"true or false, not {value!r}")
    return value in (True, "true")


def _count(value: Any) -> int:
    if isinstance(value, str) and is_number(value):
        return int(value)
    if type(value) is not int or value < 0:
        raise ValueError("a non-negative integer")
    return value


def _long_count(value: Any) -> int:
    if isinstance(value, str) and is_number(value, LONG_DIGITS_MAX):
        return int(value)
    if type(value) is not int or not 0 <= value < 10**LONG_DIGITS_MAX:
        raise ValueError(f"a non-negative integer of at most {LONG_DIGITS_MAX} digits")
    return value


def _quantity(parse: Callable[[str], int], expected: str, value: Any) -> int:
    """A bare number has the unit that the name of its field says."""
    if not has_unit(value):
        return _count(value)
    with suppress(ValueError):
        if (number := parse(value)) < 10**LONG_DIGITS_MAX:
            return number
    raise ValueError(f"a non-negative integer, or {expected}")


def _object(value: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError("an object")  # noqa: TRY004  # pydantic does not catch a TypeError
    return value


def _strings(value: Any) -> list[str]:
    if not isinstance(value, list) or not all(isinstance(each, str) for each in value):
        raise ValueError("a list of strings")
    return value


def _split_commas(value: Any) -> Any:
    """A string stands for a list, and so has the limit of a body's values."""
    if not isinstance(value, str):
        return value
    if value.count(",") >= VALUES_MAX:
        raise ValueError(f"a list of at most {VALUES_MAX} values")
    return value.split(",")


def _tags(value: Any) -> tuple[str, ...]:
    tags = _strings(value)
    if len(tags) > TAGS_MAX or any(len(tag) > TAG_SIZE_MAX or "," in tag for tag in tags):
        raise ValueError(f"at most {TAGS_MAX} strings of at most {TAG_SIZE_MAX} characters, without commas")
    check_unicode("tags", "".join(tags))
    return tuple([tag.strip() for tag in tags if tag.strip()])


def _properties(value: Any) -> BasicProperties:
    given = _object(value or {})
    known = {each.name: given[each.name] for each in fields(BasicProperties) if each.name in given}
    for name, each in known.items():
        if name == "headers":
            if each != [] and not isinstance(each, dict):
                raise errors.bad_request("headers must be an object")
            known[name] = _with_delay_in_ms(each or {})
        elif name in ("delivery_mode", "priority", "timestamp"):
            if type(each) is not int:
                raise errors.bad_request(f"[not_int,{name}]")
        elif not isinstance(each, str):
            raise errors.bad_request(f"[not_string,{name}]")
        elif name == "expiration" and has_unit(each):
            with suppress(ValueError):  # the publish refuses it
                known[name] = str(parse_duration_ms(each))
    return BasicProperties(**known)


def _with_delay_in_ms(headers: dict[str, Any]) -> dict[str, Any]:
    if has_unit(delay := headers.get("x-delay")):
        with suppress(ValueError):  # the publish warns of it
            return headers | {"x-delay": parse_duration_ms(delay)}
    return headers


COMMA_SEPARATED: Final = BeforeValidator(_split_commas)
_STRINGS_OR_STRING: Final = WithJsonSchema(
    {
        "oneOf": [_STRING_LIST_SCHEMA, {"type": "string"}],
        "description": "A list, or a comma-separated string.",
    }
)

Flag = Annotated[bool, PlainValidator(_flag), WithJsonSchema({"enum": [True, False, "true", "false"]})]
Count = Annotated[int, PlainValidator(_count), WithJsonSchema({"type": "integer", "minimum": 0})]
LongCount = Annotated[
    int,
    PlainValidator(_long_count),
    WithJsonSchema({"type": "integer", "minimum": 0, "maximum": 10**LONG_DIGITS_MAX - 1}),
]
"""An offset or a time, which a command can carry."""
_QUANTITY_SCHEMA: Final = WithJsonSchema({"type": "integer", "minimum": 0})
"""Generated clients keep their integers. The reference says that a text with a unit is taken too."""
Seconds = Annotated[
    int,
    PlainValidator(partial(_quantity, partial(parse_duration_in, "s"), "whole seconds such as 90s or 1h30m")),
    _QUANTITY_SCHEMA,
]
Milliseconds = Annotated[
    int,
    PlainValidator(partial(_quantity, parse_duration_ms, "a duration such as 90s or 1h30m")),
    _QUANTITY_SCHEMA,
]
Size = Annotated[
    int, PlainValidator(partial(_quantity, parse_size, "a size such as 64KiB")), _QUANTITY_SCHEMA
]
Object = Annotated[dict[str, Any], PlainValidator(_object), WithJsonSchema({"type": "object"})]
Arguments = Annotated[Object, BeforeValidator(lambda value: value or {})]
Strings = Annotated[list[str], PlainValidator(_strings), WithJsonSchema(_STRING_LIST_SCHEMA)]
CommaStrings = Annotated[Strings, COMMA_SEPARATED, _STRINGS_OR_STRING]
Tags = Annotated[tuple[str, ...], PlainValidator(_tags), COMMA_SEPARATED, _STRINGS_OR_STRING]
Properties = Annotated[Any, PlainValidator(_properties), WithJsonSchema({"type": "object"})]
"""Parsed into `BasicProperties`; unknown properties are ignored."""
