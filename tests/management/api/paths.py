"""Turns the template of a route into a path that can be requested."""

import re

NAMES = {
    "vhost": "%2F", "queue": "jobs", "exchange": "amq.fanout", "user": "anna", "node": "n1", "kind": "q",
    "destination": "jobs", "properties_key": "~", "limit": "max-connections", "port": "5672", "protocol": "amqp",
    "within": "1", "unit": "months", "name": "quorum_queue",
}  # fmt: skip
"""What stands in a path for each name. Others are called `x`, and are absent."""


def fill(path: str) -> str:
    return re.sub(r"{(\w+)}", lambda found: NAMES.get(found[1], "x"), path).removeprefix("/")
