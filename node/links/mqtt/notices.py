"""What operators should learn of a bridge, although it goes on: messages that it drops, and terms that it accepts."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from node.links.interfaces import Status
from node.links.mqtt.message import MqttMessage

REMEDY_TEXT: Final = 'remove the cause, or set on-refusal to "drop"'


@dataclass(slots=True)
class Notices:
    """The newest is the bridge's last error."""

    now_ms: Callable[[], int]
    status: Status

    def add(self, text: str) -> None:
        self.status.last_error, self.status.last_error_ms = text, self.now_ms()

    def drop(self, message: MqttMessage, reason: str) -> None:
        self.status.dropped += 1
        self.add(f"dropped {message.title}: {reason}")
