"""Limits and guards in rabbitmq.conf that a node does not enforce. Each gets a warning that says what counts instead.

Unlike those of `restrictions.py`, they do not stop the start, because release 1.0 has started with them.
"""

import re
from typing import Final

from node.runtime.rabbitmq_compat.conf_keys import ConfEntry

_ADVICE_BY_PATTERN: Final = {
    r"max_(connections|channels_per_connection)=": "it must be a whole number",
    r"(mqtt|stomp|stream)\.max_connections=\d": (
        "max_connections counts the clients of all protocols together, and users and virtual hosts can have limits"
    ),
    r"(management|prometheus)\.(tcp|ssl)\.max_connections=\d": "HTTP has a fixed share of the file descriptors",
    r"(stomp\.max_frame_size_unauthenticated|stream\.initial_frame_max)=": (
        "the size of frames before the login cannot be set"
    ),
    r"stream\.max_super_stream_partitions=\d": "set the limit max-queues of the virtual host",
    (
        r"stream\.max_uncompressed_|channel_tx_message_max=|mqtt\.max_\w+_per_packet="
        r"|(policies|runtime_parameters\.global|management\.polling_consumer)\.max_"
        r"|event_exchange\.runtime_parameters\.include_value=false"
    ): "Warren has no setting for it",
    r"consumer_disconnected_timeout=": "set the policy key consumer-disconnected-timeout",
    r"consumer_timeout=\d": "set the policy key consumer-timeout",
    r"auth_oauth2\.(.+\.)?scope_pattern_syntax=regex": (
        "a * in a scope matches any text, so a regular expression may allow more or less than it should: "
        "write the scopes with wildcards"
    ),
    r"amqp(10)?_client\.ssl_options\.": (
        "a link verifies its peer by the system's CAs, unless its URI has options such as cacertfile"
    ),
    r"(web_(mqtt|stomp)\.hsts\.policy|management\.(headers\.referrer_policy|http\.hide_allow_header))=(?!false$)": (
        "set such headers in a reverse proxy"
    ),
    r"management\.definitions\.require_json_extension=true": "an upload must be JSON, whatever its name is",
}
"""By a pattern for `key=value`."""


def warning_for(unused: ConfEntry) -> str | None:
    """None: the entry is no limit or guard."""
    for line, instead in _ADVICE_BY_PATTERN.items():
        if re.match(line, f"{unused.key}={unused.value}"):
            return f"{unused.origin} is not enforced: {instead}"
    return None
