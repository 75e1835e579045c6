"""The limits of what clients and administrators send, with the reason for each value. Defaults are RabbitMQ's.

docs/reference/limits.md states them for users. They are checked where requests arrive, never in `apply`: what an
earlier release has stored above a limit stays usable.
"""

from typing import Final

FRAME_MAX_BYTES_MIN: Final = 4096
"""The specification's frame-min-size (AMQP 4.2.3): no client may negotiate less."""
FRAME_MAX_BYTES_DEFAULT: Final = 131_072
"""What connection.tune offers: a usual message is one frame, and channels still take turns."""
INITIAL_FRAME_MAX_BYTES: Final = 8192
"""Frames before tune-ok: start-ok is the largest, and its sender is not authenticated yet."""
CHANNEL_MAX_MIN: Final = 1
CHANNEL_MAX_DEFAULT: Final = 2047
HEARTBEAT_S_DEFAULT: Final = 60

MESSAGE_SIZE_BYTES_MAX_DEFAULT: Final = 16 * 1024 * 1024
"""One message's body; above it 406 on the channel."""
MESSAGE_SIZE_BYTES_MAX: Final = 512 * 1024 * 1024
"""What may be configured at most, and what no honest client announces: above it 501 on the connection."""
NAME_BYTES_MAX: Final = 255
"""Of a queue, an exchange or a routing key: a shortstr."""
ARGUMENT_VALUES_MAX: Final = 4096
"""Values in the arguments of a queue, exchange, binding or consumer, or in a policy, nested ones included. Every node
keeps them and reads them again and again. Real tables have a dozen."""
ARGUMENTS_BYTES_MAX: Final = FRAME_MAX_BYTES_DEFAULT
"""Of a policy, or of a change of a queue's arguments. They do not travel in a frame, which bounds all other tables."""
DELIVER_AT_MS_MAX: Final = 253_402_300_799_999
"""The end of a delay: that of the year 9999."""
COPY_KEYS_MAX: Final = 4096
"""Entries in each of the headers CC and BCC. To route one costs as much as to route a message."""
DESCRIPTION_SIZE_MAX: Final = 65_536
"""Characters in the description of a vhost. Every list of vhosts shows it twice."""
TAGS_MAX: Final = 256
"""Of a user or a vhost. Each request scans those of its caller."""
TAG_SIZE_MAX: Final = 255
PASSWORD_BYTES_MAX: Final = 4096
"""A login must fit into the first frame of AMQP, and into a header of HTTP."""
JSON_DEPTH_MAX: Final = 100
"""Of a request body or a file of definitions. An export adds three levels to the deepest table or parameter."""
PARAMETER_DEPTH_MAX: Final = 64
"""Of the value of a parameter. Python's JSON functions are recursive, and fail near 1,000 levels."""
RUN_BYTES_MAX_DEFAULT: Final = 256 * 1024
"""Packed messages of one Publish: one log entry's worth, so that a run is not cut again on its way."""
ASSEMBLY_MESSAGES_MAX: Final = 16
"""Partly received messages of a connection take at most that many messages of the greatest size: 506 above it."""
HANDSHAKE_BUFFER_BYTES_MAX: Final = 1024 * 1024
"""Bytes kept while a login or virtual host is checked; a client that sends more did not wait for the answer: 504."""
ASSEMBLY_MEMORY_DIVISOR: Final = 10
"""A tenth of the node's memory is for messages that clients have begun to send. One that is complete takes two to four
times its length on its way, and what is not bounded by the node's memory needs space, too."""
SUBMITTED_BYTES_MAX: Final = 256 * 1024 * 1024
"""Published by all clients and not applied yet. More would not make the node faster, but confirms later."""

AMQP10_TRANSACTIONS_MAX: Final = 4096
"""Open ones of a connection. Each transacted session of JMS always has one."""
AMQP10_LINKS_MAX: Final = 1024
"""Of one session. When its window opens, each is looked at."""
AMQP10_WINDOW_FRAMES: Final = 16_384
"""The incoming window of a session. It is renewed at half, and bounds nothing: credit and the input budget do."""
AMQP10_IDLE_MS_MIN: Final = 100
"""The shortest idle time that a client may ask for: it gets two frames in each."""

MQTT_CONNECT_BYTES_MAX: Final = 256 * 1024
"""A CONNECT with its will, each of whose fields may have 64 KiB. Its sender is not authenticated yet."""
MQTT_EARLY_BYTES_MAX: Final = 4 * 1024 * 1024
"""Kept until CONNACK. The node stops reading the socket long before, but only at the end of a turn."""
MQTT_PROPERTIES_BYTES_MAX: Final = 63 * 1024
"""Of one packet or will. With the longest topic, they still fit into one frame for an AMQP consumer."""
MQTT_TOPIC_LEVELS_MAX: Final = 200
"""Below the first level of a topic or filter, as in Mosquitto. Each is a step in matching."""
MQTT_FILTERS_MAX: Final = 10_000
"""In one SUBSCRIBE or UNSUBSCRIBE, which is handled in one turn. Home Assistant sends 500."""
MQTT_SUBSCRIPTIONS_MAX: Final = 50_000
MQTT_FILTERS_SIZE_MAX: Final = 4 * 1024 * 1024
"""Filters of one session, and their characters together. Every node keeps them. Home Assistant has some thousands."""
MQTT_FILTER_SHAPES_MAX: Final = 128
"""Different placements of wildcards among the filters of one session. No more filters than that can match one topic."""
MQTT_SHARES_MAX: Final = 1_000
"""Shared subscriptions of one session. Each is a consumer that every acknowledgement of the client looks at."""
MQTT_BRIDGE_PACKET_IDS: Final = 2_048
"""Of deliveries to the cluster's own bridges. A bridge passes them on, and releases them all after a reconnect."""
MQTT_RECEIVE_MAX: Final = 1024
"""Unacknowledged publishes of a client at QoS 1 and 2: enough to keep a replicated queue busy."""
MQTT_TOPIC_ALIASES_MAX: Final = 64
"""Of one connection, in each direction."""

STOMP_HEAD_BYTES_MAX: Final = 64 * 1024
STOMP_HEADERS_MAX: Final = 1_000
"""Of one frame. As properties, they still fit into one frame for an AMQP consumer."""
STOMP_SUBSCRIPTIONS_MAX: Final = 10_000
"""Of one connection, with its temporary queues, and with ended ones whose messages it still holds."""
STOMP_TRANSACTIONS_MAX: Final = 1_000

STREAM_FRAME_BYTES_MAX: Final = 1024 * 1024
"""What clients ask for by default. Tune offers so much more than `message_size_bytes_max`."""
STREAM_FRAME_BYTES_MIN: Final = 256
"""A client that asks for less may be sent frames of this size: the answers of a fixed size must fit."""
STREAM_ITEMS_MAX: Final = ARGUMENT_VALUES_MAX
"""Of one list or map in a request: streams, partitions, arguments or properties."""
STREAM_FILTER_BYTES_MAX: Final = 1024
"""The filter value of a message. With the largest properties, it still fits into one frame for an AMQP consumer."""
STREAM_SUB_ENTRY_BYTES_MAX: Final = 4 * 1024 * 1024
"""After decompression. Its records may take twice as much: they are stored together, since they have one id."""

HANDSHAKE_TIMEOUT_MS: Final = 10_000
"""For a client to send its login, and again for the rest of its handshake, so that silent sockets do not pile up."""
LOGIN_TIMEOUT_MS: Final = 300_000
"""For the node to decide on a login. When a whole fleet returns at once, that may take minutes."""
REQUEST_TIMEOUT_MS: Final = 10_000
"""How long a request waits for a majority."""
OVERLOAD_EXTENSION_MS: Final = LOGIN_TIMEOUT_MS
"""So much longer it waits while the majority is only busy. A client that is closed would return as more load."""
OVERLOAD_RECHECK_MS: Final = 2_000
"""A deadline that has passed because the node is busy is looked at again after this time."""
CLOSE_DRAIN_TIMEOUT_MS: Final = REQUEST_TIMEOUT_MS
"""A closing client's pending requests are answered first, for as long as a request may wait."""
REQUEUE_TIMEOUT_MS: Final = REQUEST_TIMEOUT_MS
"""A connection that the node closes waits for its messages to be requeued, for as long as a request may wait."""
SHUTDOWN_REQUEUE_TIMEOUT_MS: Final = 2_000
"""The same at shutdown, which waits only a second longer for its clients."""
CLOSE_TIMEOUT_MS: Final = 30_000
"""How long to wait for connection.close-ok before the socket is closed anyway."""
ERROR_CLOSE_DELAY_MS: Final = 3_000
"""After a refused login or a broken frame: slows down guessing, and lets the reply text reach the client."""
HEARTBEATS_MISSED_MAX: Final = 2
"""Intervals of silence after which the client counts as dead (AMQP 4.2.7)."""
NEVER_MS: Final = 1 << 62
"""A deadline that does not come."""

AUDIT_BYTES_MAX: Final = 32 << 20
AUDIT_AGE_S_MAX: Final = 90 * 86_400
"""The default bounds of the audit trail."""
