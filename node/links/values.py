"""Reads the JSON value of a link's parameter. A mistake raises ValueError, which names the key and quotes no value."""

from collections.abc import Collection, Sequence
from difflib import get_close_matches
from typing import Any, Final

from node.limits import NAME_BYTES_MAX
from node.links.uri import Uri, parse_uri

URIS_MAX: Final = 32
NUMBER_MAX: Final = 1 << 53
ACK_MODES: Final = ("on-confirm", "on-publish", "no-ack")
"""All act as the first."""


class Values:
    """An object that has none but the `known` keys. A key whose value is null counts as left out."""

    def __init__(self, value: Any, known: Collection[str], title: str = "the value") -> None:
        if not isinstance(value, dict):
            raise ValueError(f"{title} must be an object")  # noqa: TRY004 - a mistake in the input
        self.given: dict[str, Any] = {key: each for key, each in value.items() if each is not None}
        for key in self.given:
            if key not in known:
                shown = key.partition(":")[0][:60]
                hint = "".join([f": did you mean {each}?" for each in get_close_matches(shown, known, 1)])
                raise ValueError(f"{title} has the unknown key {shown!r}{hint}")

    def uris(self, key: str, protocol: str = "amqp") -> tuple[Uri, ...]:
        """One, or a list of alternatives. It is required."""
        value = self.given.get(key)
        texts = value if isinstance(value, list) else [value]
        if not 0 < len(texts) <= URIS_MAX or not all(isinstance(each, str) for each in texts):
            raise ValueError(f"{key} is required: a URI, or a list of up to {URIS_MAX}")
        try:
            return tuple([parse_uri(str(text), protocol) for text in texts])
        except ValueError as error:
            raise ValueError(f"{key}: {error}") from None

    def name(self, key: str) -> str | None:
        value = self.given.get(key)
        if value is None:
            return None
        if isinstance(value, str):
            encoded = value.encode(errors="replace")
            if len(encoded) <= NAME_BYTES_MAX and encoded.decode() == value:
                return value
        raise ValueError(f"{key} must be a string of at most {NAME_BYTES_MAX} bytes of UTF-8")

    def number(self, key: str, default: int, *, least: int = 0, most: int = NUMBER_MAX) -> int:
        value = self.given.get(key, default)
        if type(value) not in (int, float) or not least <= value <= most or value != int(value):
            raise ValueError(f"{key} must be a whole number from {least} to {most}")
        return int(value)

    def flag(self, key: str, *, default: bool = False) -> bool:
        value = self.given.get(key, default)
        if value is not True and value is not False:
            raise ValueError(f"{key} must be true or false")
        return bool(value)

    def choice(self, key: str, choices: Sequence[str]) -> str:
        """The first is the default."""
        value = self.given.get(key, choices[0])
        if value not in choices:
            raise ValueError(f"{key} must be one of {', '.join(choices)}")
        return str(value)

    def reconnect_ms(self) -> int:
        """`reconnect-delay`, in seconds. With 0 RabbitMQ gives up, and Warren takes the default."""
        delay_s = self.given.get("reconnect-delay", 1)
        if type(delay_s) not in (int, float) or not 0 <= delay_s <= NUMBER_MAX:
            raise ValueError(
                "reconnect-delay must be a number of seconds, or a duration such as 500ms or 1min"
            )
        return int(delay_s * 1000) or 1000
