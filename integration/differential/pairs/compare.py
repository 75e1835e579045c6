"""The differences between what the two brokers deliver, and the reason for each."""

import json
import re
from pathlib import Path
from typing import NamedTuple

from integration.differential.pairs.observe import FAILURE, Observations

RECORDED = Path(__file__).with_name("rabbitmq.json")
"""What RabbitMQ 4.2 has delivered, for the test that runs without it."""

_TITLES = {"amqp091": "0-9-1", "amqp10": "1.0", "mqtt": "MQTT", "stomp": "STOMP"}
REASONS = {}
"""The rows of the table of differences in docs/protocols.md. Each pattern matches the text of a `Difference`."""


class Difference(NamedTuple):
    case: str
    field: str
    rabbitmq: str
    warren: str

    def __str__(self) -> str:
        return f"{self.case} {self.field} = {self.rabbitmq} / {self.warren}"

    @property
    def reason(self) -> str | None:
        return next((row for row, pattern in REASONS.items() if re.fullmatch(pattern, str(self))), None)


def differences(*, rabbitmq: Observations, warren: Observations) -> list[Difference]:
    found = []
    for case, ours in warren.items():
        theirs = rabbitmq[case]
        names = sorted({*ours, *theirs})
        for name in [FAILURE] if FAILURE in names else names:
            if ours.get(name) != theirs.get(name):
                found.append(Difference(case, name, theirs.get(name, "-"), ours.get(name, "-")))
    return found


def table(observed: Observations, found: list[Difference]) -> str:
    """A row of Markdown for each pair: its messages, those that arrive alike, and why the others do not."""
    rows = []
    for pair in dict.fromkeys(case.split()[0] for case in observed):
        count = sum(case.split()[0] == pair for case in observed)
        own = [each for each in found if each.case.split()[0] == pair]
        reasons = ", ".join(sorted({each.reason or "UNEXPLAINED" for each in own}))
        sender, receiver = (_TITLES[name] for name in pair.split(">"))
        rows.append(
            f"| {sender} | {receiver} | {count - len({each.case for each in own})} of {count} | {reasons} |"
        )
    return "\n".join(rows)


def record(observed: Observations) -> None:
    lines = ",\n".join(f"{json.dumps(case)}: {json.dumps(fields)}" for case, fields in observed.items())
    RECORDED.write_text(f"{{\n{lines}\n}}\n")
