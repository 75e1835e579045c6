"""The page of limits says what the code does."""

import pkgutil
import re
from pathlib import Path

import pytest

from node import limits
from node.config.input_files import FileKind

PAGE = (Path(__file__).parents[2] / "docs/reference/limits.md").read_text()
CONSTANTS = {
    "AMQP 0-9-1": {
        "message body (`message_size_bytes_max`)": "limits.MESSAGE_SIZE_BYTES_MAX_DEFAULT",
        "frame, and so the properties of a message (`frame_size_bytes_max`)": "limits.FRAME_MAX_BYTES_DEFAULT",
        "login frame, with the client properties": "limits.INITIAL_FRAME_MAX_BYTES",
        "channels per connection (`channels_max`)": "limits.CHANNEL_MAX_DEFAULT",
        "queue name, exchange name or routing key": "limits.NAME_BYTES_MAX",
        "nesting of tables and arrays": "message.field_types.TABLE_DEPTH_MAX",
        "values in an argument table": "limits.ARGUMENT_VALUES_MAX",
        "keys in `CC` or `BCC`": "limits.COPY_KEYS_MAX",
        "`x-dedup-id`": "session.publishing.directives.DEDUP_ID_BYTES_MAX",
        "`x-dedup-max`": "broker.queue_arguments.DEDUP_IDS_MAX",
        "`x-delay`": "session.publishing.directives.DELAY_MS_MAX",
        "`x-deliver-at`": "limits.DELIVER_AT_MS_MAX",
        "`expiration`, `x-message-ttl`, `x-expires`": "broker.queue_arguments.EXPIRY_MS_MAX",
    },
    "AMQP 1.0": {
        "message with all its sections (`message_size_bytes_max`)": "limits.MESSAGE_SIZE_BYTES_MAX_DEFAULT",
        "properties and annotations of a message": "protocols.amqp10.wire.to_record.HEADERS_BYTES_MAX",
        "sections of a message": "protocols.amqp10.wire.layout.SECTIONS_MAX",
        "nesting of values in a message": "protocols.amqp10.wire.encoded.DEPTH_MAX",
        "unfinished messages per connection": "limits.ASSEMBLY_MESSAGES_MAX",
        "credit of a sender": "protocols.amqp10.session.publishing.CREDIT_MAX",
        "data sent while the login is checked": "limits.HANDSHAKE_BUFFER_BYTES_MAX",
        "links per session": "limits.AMQP10_LINKS_MAX",
        "open transactions per connection": "limits.AMQP10_TRANSACTIONS_MAX",
        "fields in a filter": "protocols.amqp10.session.filters.FIELDS_MAX",
    },
    "MQTT": {
        "CONNECT, with its will": "limits.MQTT_CONNECT_BYTES_MAX",
        "data sent before CONNACK": "limits.MQTT_EARLY_BYTES_MAX",
        "properties of a packet": "limits.MQTT_PROPERTIES_BYTES_MAX",
        "slashes in a topic or filter": "limits.MQTT_TOPIC_LEVELS_MAX",
        "filters in one packet": "limits.MQTT_FILTERS_MAX",
        "QoS 2 publishes that await PUBREL": "limits.MQTT_RECEIVE_MAX",
        "topic aliases in each direction": "limits.MQTT_TOPIC_ALIASES_MAX",
        "filters per session": "limits.MQTT_SUBSCRIPTIONS_MAX",
        "total length of a session's filters": "limits.MQTT_FILTERS_SIZE_MAX",
        "wildcard layouts per session (`+/a/#` and `+/b/#` count as one)": "limits.MQTT_FILTER_SHAPES_MAX",
        "shared subscriptions per session": "limits.MQTT_SHARES_MAX",
        "deliveries in flight to a client": "protocols.mqtt.session.delivery.outbound.WINDOW_MAX",
    },
    "STOMP": {
        "command and headers of a frame": "limits.STOMP_HEAD_BYTES_MAX",
        "headers per frame": "limits.STOMP_HEADERS_MAX",
        "subscriptions per connection": "limits.STOMP_SUBSCRIPTIONS_MAX",
        "open transactions per connection": "limits.STOMP_TRANSACTIONS_MAX",
    },
    "The stream protocol": {
        "frame, beyond `message_size_bytes_max`": "limits.STREAM_FRAME_BYTES_MAX",
        "name of a stream, publisher or stored offset": "limits.NAME_BYTES_MAX",
        "list or map in a request": "limits.STREAM_ITEMS_MAX",
        "filter value": "limits.STREAM_FILTER_BYTES_MAX",
        "sub-entry after decompression": "limits.STREAM_SUB_ENTRY_BYTES_MAX",
        "partitions per super stream": "protocols.stream.session.super_streams.PARTITIONS_MAX",
    },
    "HTTP API": {
        "one header": "management.http.server.HEADER_BYTES_MAX",
        "all headers": "management.http.server.HEAD_BYTES_MAX",
        "request body": "management.http.server.BODY_BYTES_MAX",
        "JSON values in a body": "management.api.parsing.json_reader.VALUES_MAX",
        "JSON values in an administrator's body": "management.api.parsing.json_reader.VALUES_OF_ADMINISTRATOR_MAX",
        "nesting of a body": "limits.JSON_DEPTH_MAX",
        "name of a user, virtual host, policy or parameter": "broker.metadata.records.NAME_SIZE_MAX",
        "password": "limits.PASSWORD_BYTES_MAX",
        "tags per user or virtual host": "limits.TAGS_MAX",
        "tag": "limits.TAG_SIZE_MAX",
        "description of a virtual host": "limits.DESCRIPTION_SIZE_MAX",
        "regular expression": "broker.regex.compiler.PATTERN_SIZE_MAX",
        "definition of a policy": "limits.ARGUMENTS_BYTES_MAX",
        "policies per virtual host": "broker.metadata.state.policies.POLICIES_MAX",
        "parameters per cluster": "broker.metadata.state.parameters.PARAMETERS_MAX",
        "value of a parameter, as JSON": "broker.metadata.policies.parameter.VALUE_SIZE_MAX",
        "nesting of a parameter": "limits.PARAMETER_DEPTH_MAX",
        "rows per page": "management.api.responses.pagination.PAGE_SIZE_MAX",
        "messages deleted or moved by one request": "management.api.resources.messages.selection.SELECTED_MAX",
    },
    "Files": {
        "settings in TOML, a context, or a file of RabbitMQ such as `rabbitmq.conf`": "config.input_files.SETTINGS",
        "password or secret": "config.input_files.SECRET",
        "certificates and keys in PEM": "config.input_files.PEM",
        "certificates and keys that the URI of a link names": "net.outbound.tls_options.FILE_BYTES_MAX",
        "keys for tokens (`oauth_keys_file`)": "auth.oauth.key_sources.KEYS_BYTES_MAX",
        "recipients or identities of a backup": "config.input_files.BACKUP_KEYS",
        "message body for `warren publish`, `warren mqtt publish` or `rabbitmqadmin publish`": (
            "config.input_files.MESSAGE"
        ),
        "passwords or ACL of Mosquitto": "config.input_files.MOSQUITTO",
        "definitions, in each file": "config.input_files.DEFINITIONS",
        "nesting of settings or definitions": "limits.JSON_DEPTH_MAX",
        "nesting of an Erlang term, as in `advanced.config`": "config.erlang_terms.DEPTH_MAX",
    },
    "Shovels, federation and bridges": {
        "shovels, upstreams and bridges per cluster": "broker.metadata.state.links.LINK_PARAMETERS_MAX",
        "running links per node": "links.manager.LINKS_MAX",
        "link connections whose messages a queue deduplicates": "broker.queues.handlers.numbered.SEQUENCES_MAX",
        "URIs per end of a link": "links.values.URIS_MAX",
        "AMQP 1.0 address of a shovel": "links.shovel.settings.ADDRESS_CHARS_MAX",
        "`topics` per bridge": "links.mqtt.settings.TOPICS_MAX",
        "buffer of a blocked bridge": "links.mqtt.source.INBOX_BYTES_MAX",
    },
    "Tracing and the audit trail": {
        "recorded losses per queue in 5 s": "broker.queues.observer.LOSSES_PER_WINDOW_MAX",
        "memory per process for recorded losses": "session.tracing.tracer.LOSSES_BYTES_MAX",
        "new timelines per process and second": "session.tracing.publishes.TRACED_PER_S_MAX",
        "trace rules per virtual host": "management.api.resources.messages.trace.rules.RULES_MAX",
        "live views per cluster": "session.monitoring.taps.TAPS_MAX",
        "messages that a node keeps between two polls of a live view": "session.monitoring.taps.COPIES_MAX",
        "size of those messages": "session.monitoring.taps.COPIED_BYTES_MAX",
        "size of the audit trail (`audit_bytes_max`)": "limits.AUDIT_BYTES_MAX",
        "audit records that wait for shard 1": "broker.metadata.audit.outboxes.OUTBOXES_BYTES_MAX",
        "users with a share of their own in the audit trail": "broker.metadata.audit.sections.SECTIONS_MAX",
        "age of an audit record (`audit_age_s_max`)": "limits.AUDIT_AGE_S_MAX",
        "changes of temporary queues and their bindings": "broker.metadata.audit.trail.TEMPORARY_RECORDS_MAX",
        "declarations": "broker.metadata.audit.trail.DECLARATION_RECORDS_MAX",
        "other changes": "broker.metadata.audit.trail.OTHER_RECORDS_MAX",
    },
}
"""Section of the page -> first cell of a row -> its constant in node/."""
UNITS = {"KiB": 1 << 10, "MiB": 1 << 20}
NOT_OF_REQUESTS = {
    "MESSAGE_SIZE_BYTES_MAX", "SUBMITTED_BYTES_MAX", "HEARTBEATS_MISSED_MAX",
}  # fmt: skip
"""Bounds of settings, buffers and timers."""


def stated(section: str) -> dict[str, int]:
    """The number in each row of a section."""
    text = PAGE.split(f"\n## {section}\n")[1].split("\n## ")[0]
    rows = re.findall(r"(?m)^\| (?!what \|)([^|]+) \| (\S+) (\S+)", text)
    return {what: int(number.replace(",", "")) * UNITS.get(unit, 1) for what, number, unit in rows}


@pytest.mark.parametrize("section", re.findall(r"(?m)^## (?!Shared budgets)(.*)$", PAGE))
def test_each_row_has_the_value_of_its_constant(section: str) -> None:
    values = {}
    for what, constant in CONSTANTS[section].items():
        module, _, name = constant.rpartition(".")
        value = pkgutil.resolve_name(f"node.{module}:{name}")
        values[what] = value.bytes_max if isinstance(value, FileKind) else value
    assert stated(section) == values


def test_page_leaves_no_limit_out() -> None:
    named = {each for section, rows in CONSTANTS.items() if stated(section) for each in rows.values()}
    missing = {name for name in vars(limits) if name.endswith("_MAX") and f"limits.{name}" not in named}
    assert missing == NOT_OF_REQUESTS
