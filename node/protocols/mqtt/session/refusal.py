"""The error by which the node ends the connection of an MQTT client."""

from typing import Final

from node.protocols.mqtt.wire.reasons import PacketError, Reason

_TEMPORARY_REASONS: Final = frozenset(
    (
        Reason.SERVER_BUSY,
        Reason.SERVER_SHUTTING_DOWN,
        Reason.ADMINISTRATIVE_ACTION,
        Reason.SESSION_TAKEN_OVER,
        Reason.UNSPECIFIED_ERROR,
    )
)
_UNLOGGED_REASONS: Final = _TEMPORARY_REASONS - {Reason.SERVER_BUSY}


class Refusal(PacketError):
    """A script raises it to refuse its request. `is_in_log`: already."""

    def __init__(self, reason: Reason, text: str, *, is_in_log: bool = False) -> None:
        super().__init__(reason, text)
        self.should_log = not is_in_log and reason not in _UNLOGGED_REASONS

    @property
    def is_temporary(self) -> bool:
        """It is no answer to CONNECT: some clients give up after a refusing CONNACK, but retry after a close."""
        return self.reason in _TEMPORARY_REASONS

    @property
    def public_text(self) -> str:
        """For CONNACK. Only the log says what was wrong with a login."""
        return "" if self.reason is Reason.BAD_USER_NAME_OR_PASSWORD else self.text


def taken_over() -> Refusal:
    return Refusal(Reason.SESSION_TAKEN_OVER, "another connection has the same client id")
