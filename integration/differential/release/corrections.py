"""Answers that differ from those of a release on purpose, each with its reason. Only a wrong answer may change."""

import re
from typing import NamedTuple

from integration.differential.release.changes import Change
from tests.compatibility.releases import RELEASES


class Correction(NamedTuple):
    """The first three are patterns, each searched for in that part of a `Change`."""

    where: str
    release: str
    present: str
    reason: str


CORRECTIONS: dict[str, list[Correction]] = {
    "0.4.0": [
        Correction(
            r"_age=\d+&\w+_incr=\d+ status",
            "^400 .*Invalid range",
            "^200",
            "too fine a range of samples gets a multiple of its increment; 0.3.0 answered it, too",
        ),
        Correction(
            "^story ",
            "^a payload that is marked as UTF-8 is not",
            "",
            "a subscriber may take such a message for malformed",
        ),
        Correction(
            r"^header: AMQP 1\.0",
            r"AMQP\\+x00\\+x00\\+t",
            r"AMQP\\+x03\\+x01",
            "the header of AMQP 1.0 was refused; now it is answered with that of SASL",
        ),
    ],
    "0.5.0": [
        Correction(
            r"\.consumer_(capacity|utilisation)$",
            r"^[01]\.0$",
            r"^[01]\.\d+$",
            "it is a share of the recent time, as in RabbitMQ, and was only 0 or 1",
        ),
    ],
    "1.0.0": [],
    "1.1.0": [],
    "1.2.0": [
        Correction(r"^warren logs --json .*\.tells$", "", "", "it repeated the field description"),
        Correction(
            r'/get \{.*"ackmode": .* body\[\]\.redelivered$',
            "^True$",
            "^False$",
            "a get with ack_requeue_true counted as a delivery, so that looking used up the delivery limit",
        ),
        Correction(
            r"\.reason$",
            r"invalid arg .*(expected integer, got|Invalid value|\{\w+,)",
            r"invalid arg .* is (not valid: expected|a text: write)",
            "the cause of an invalid argument was an Erlang term, or named the types of AMQP",
        ),
        Correction(
            r"\.time_at_consumer\.count$",
            "^2$",
            "^1$",
            "a get with ack_requeue_true counted as time at a consumer",
        ),
        Correction(
            r"policies/.* body\.fields\.",
            r"is not a valid [^:]*$",
            r"is not a valid [^:]*: expected ",
            "the error of a policy's key did not say what is valid",
        ),
        Correction(
            r"/api/exchanges/[^/]+/amq\..* body\.reason$",
            "^'Access refused",
            "belong to the broker",
            "a reserved name was reported as a missing permission",
        ),
    ],
    "1.3.0": [],
}
"""By the last release whose answer was wrong."""


def reason_for(change: Change, release: str) -> str | None:
    """None: the change breaks a promise."""
    for later in list(RELEASES)[list(RELEASES).index(release) :]:
        for *patterns, reason in CORRECTIONS.get(later, ()):
            if all(map(re.search, patterns, change)):
                return reason
    return None
