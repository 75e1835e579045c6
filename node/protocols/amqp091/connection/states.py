"""The steps of the handshake, the states of a channel, and the methods that each of them takes.

A channel ends by the same calls as a connection (node/connection/lifecycle.py). What is special to AMQP 0-9-1:

*A normal close.* The client sends close: `leave`. The last answer is sent: `finish`, with close-ok. The client closes
the socket: some take an end of the stream right after close-ok for a broken connection.

*A close after an error.* The error is found: `leave`. The last answer is sent: `finish`, with close. The state is
CLOSING, in which only the client's close-ok counts. If the frames themselves are malformed, the core could not find
the close-ok among them. Then it discards all input, and the connection ends after `ERROR_CLOSE_DELAY_MS`.

*Both at once.* The client sends close for a reason of its own, before it has read the server's close. In LEAVING, the
core notes this, and `finish` sends both close and close-ok. In CLOSING, the core answers with close-ok at once. A
connection is then CLOSED. A channel still waits for the client's close-ok.
"""

from enum import Enum
from typing import Final

from node.protocols.amqp091.wire.link_methods import LinkDeadLetters, LinkPublishes, LinkRelease

START_OK: Final = 10 << 16 | 11
TUNE_OK: Final = 10 << 16 | 31
OPEN: Final = 10 << 16 | 40
CLOSE: Final = 10 << 16 | 50
CLOSE_OK: Final = 10 << 16 | 51
UPDATE_SECRET: Final = 10 << 16 | 70

CHANNEL_OPEN: Final = 20 << 16 | 10
CHANNEL_FLOW: Final = 20 << 16 | 20
CHANNEL_CLOSE: Final = 20 << 16 | 40
CHANNEL_CLOSE_OK: Final = 20 << 16 | 41

ACCESS_REQUEST: Final = 30 << 16 | 10
BASIC_PUBLISH: Final = 60 << 16 | 40
BASIC_GET: Final = 60 << 16 | 70
BASIC_ACK: Final = 60 << 16 | 80
BASIC_REJECT: Final = 60 << 16 | 90
BASIC_NACK: Final = 60 << 16 | 120
CONFIRM_SELECT: Final = 85 << 16 | 10
TX_SELECT: Final = 90 << 16 | 10
TX_COMMIT: Final = 90 << 16 | 20
TX_ROLLBACK: Final = 90 << 16 | 30


class HandshakeState(Enum):
    """How far the handshake has come. The values are RabbitMQ's, because error texts show them."""

    HANDSHAKE = "handshake"  # the client must send the protocol header
    STARTING = "starting"  # the server has sent start
    SECURING = "securing"  # the session checks the password
    TUNING = "tuning"  # the server has sent tune
    OPENING = "opening"  # the client must send open
    OPENED = "opened"  # the session checks the virtual host
    RUNNING = "running"


class ChannelState(Enum):
    """The state of a channel. Before it is opened, there is no object for it."""

    OPEN = "open"
    LEAVING = "leaving"  # closes once earlier methods are answered; all but close is ignored
    CLOSING = "closing"  # close is sent; everything but close and close-ok is ignored
    CLOSED = "closed"


EXPECTED_METHODS: Final = {
    HandshakeState.STARTING: START_OK,
    HandshakeState.TUNING: TUNE_OK,
    HandshakeState.OPENING: OPEN,
    HandshakeState.RUNNING: UPDATE_SECRET,
}
"""The method that the client may send on channel 0, beside close. Any other gets 504 (AMQP 2.2.4, 4.2.2)."""

SESSION_METHODS: Final = frozenset(
    class_id << 16 | method_id
    for class_id, method_ids in (
        (40, (10, 20, 30, 40)),  # exchange.declare delete bind unbind
        (50, (10, 20, 30, 40, 50)),  # queue.declare bind purge delete unbind
        (60, (10, 20, 30, 70, 100, 110)),  # basic.qos consume cancel get recover-async recover
        (LinkPublishes.class_id, (LinkPublishes.method_id, LinkDeadLetters.method_id, LinkRelease.method_id)),
    )
    for method_id in method_ids
)
"""The methods that an open channel gives to the session without doing anything itself."""
