"""The bounds in docs/operations/sizing.md are the charges, which tests/multiplying compares with real memory."""

import re
from pathlib import Path

from node.session.flow_control import charges

PAGE = Path(__file__).parents[2] / "docs/operations/sizing.md"
CHARGES = {
    "unacknowledged message": [charges.ASSIGNED_RUN],
    "idle connection without TLS": [charges.CONNECTION, charges.LOGIN],
    "channel": [charges.CHANNEL],
    "consumer": [charges.CONSUMER],
    "queue": [charges.QUEUE],
    "binding": [charges.BINDING],
    "persistent MQTT session with its queue": [charges.SESSION, charges.PERSISTENT_SESSION],
    "filter of a persistent MQTT session": [charges.PERSISTENT_FILTER],
}


def test_each_bound_in_kib_is_what_a_node_charges() -> None:
    shown = re.findall(r"^\| (.+) \| (\d+) KiB \|$", PAGE.read_text(), re.MULTILINE)
    charged = {title: sum(each.size_bytes for each in parts) for title, parts in CHARGES.items()}
    assert {title: int(kib) << 10 for title, kib in shown} == charged
