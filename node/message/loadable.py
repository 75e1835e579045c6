"""Which messages a user may load. The command asks this of each line before it sends any, and the node asks again."""

import re
from typing import Final, NamedTuple

from node.message.content_header import select_properties, without_amqp10_original
from node.message.properties import flags_of
from node.message.records import raw_fields_of

_EXPIRATION_FLAG, _USER_ID_FLAG = flags_of(["expiration"]), flags_of(["user_id"])
_EXPIRATION: Final = re.compile(rb"[+-]?[0-9]+")
_SHORTSTR_AT: Final = 3
"""In what `select_properties` returns for one property."""


class LoadLimits(NamedTuple):
    """What a node allows one user.

    Args:
        properties_bytes_max: without the original of an AMQP 1.0 message, which may take as much again.
        user_id: the only one that a message may name, because consumers trust it. None: any.
    """

    body_bytes_max: int
    properties_bytes_max: int
    expiration_ms_max: int
    user_id: str | None

    @property
    def message_bytes_max(self) -> int:
        return self.body_bytes_max + 2 * self.properties_bytes_max

    def refusal_of(self, record: bytes) -> str:
        """Why a well-formed record may not be loaded. Empty: it may."""
        (exchange, _), header, body = raw_fields_of(record)
        if len(body) > self.body_bytes_max:
            return (
                f"the payload has {len(body):,} bytes, and message_size_bytes_max is {self.body_bytes_max:,}"
            )
        if len(header) > self.properties_bytes_max and (
            len(header) > 2 * self.properties_bytes_max
            or len(without_amqp10_original(header)) > self.properties_bytes_max
        ):
            return f"the properties have {len(header):,} bytes, more than {self.properties_bytes_max:,}"
        if not exchange.isascii() and exchange.decode(errors="ignore").encode() != exchange:
            return "the exchange is not UTF-8"
        flags = header[12] << 8 | header[13]
        if flags & _EXPIRATION_FLAG:
            text = select_properties(header, _EXPIRATION_FLAG)[_SHORTSTR_AT:]
            if not (_EXPIRATION.fullmatch(text) and 0 <= int(text) <= self.expiration_ms_max):
                return f"the expiration must be a number of milliseconds from 0 to {self.expiration_ms_max}"
        if flags & _USER_ID_FLAG and self.user_id is not None:
            named = select_properties(header, _USER_ID_FLAG)[_SHORTSTR_AT:].decode(errors="surrogateescape")
            if named != self.user_id:
                return (
                    f"the user_id {named!r} is that of another user: delete that property, "
                    "or load as a user with the tag impersonator or administrator"
                )
        return ""
