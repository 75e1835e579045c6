"""The checks of how applications use the cluster: their connections, and their queues."""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from node.management.doctor.queue_advice import (
    CONSUMER_TIMEOUT,
    DEAD_LETTER_EXCHANGE,
    DELIVERY_LIMIT,
    MAX_AGE,
)
from node.management.doctor.results import EXAMPLES_MAX, Evidence, Result, in_vhost, list_some
from node.management.finding import Finding

_PREVIEW: Final = (
    "Choose your own values, and look at the effect with --dry-run first. "
    "These commands change only the queues that they name:"
)
_PREVIEW_OF_AGE: Final = (
    "It deletes all older messages at once, so these commands change nothing. "
    "They warn if a stream has such messages, and tell the age of the oldest. "
    "Choose your own value, and then run them without --dry-run:"
)


def check_confirms(evidence: Evidence) -> Iterator[Result]:
    if users := users_with(evidence, "lacks_confirms"):
        yield Finding(
            f"Clients of {users} publish without confirms, so they do not learn of a lost message.",
            "Turn on publisher confirms in these applications.",
        )
    if users := users_with(evidence, "lacks_acks"):
        yield Finding(
            f"Clients of {users} consume durable queues without acknowledgements, so a crash loses messages.",
            "Turn off automatic acknowledgements, and acknowledge each message after its work.",
        )


def check_prefetch(evidence: Evidence) -> Iterator[Result]:
    if users := users_with(evidence, "lacks_prefetch"):
        yield Finding(
            f"Clients of {users} consume without a prefetch.",
            "Set one in these applications, such as 100. "
            f"For AMQP, setting {evidence.deployment.spell('default_prefetch')} does it too.",
        )


def users_with(evidence: Evidence, habit: str) -> str:
    """Empty if there are none."""
    pairs = [pair for each in evidence.processes for pair in each.habits.get(habit, ())]
    return list_some(in_vhost(user, vhost) for vhost, user in pairs)


def check_dead_letters(evidence: Evidence) -> Iterator[Result]:
    yield from _lack(evidence, DEAD_LETTER_EXCHANGE, "Queues without a dead letter exchange")


def check_redelivery(evidence: Evidence) -> Iterator[Result]:
    yield from _lack(evidence, DELIVERY_LIMIT, "Queues without a delivery limit")
    yield from _lack(evidence, CONSUMER_TIMEOUT, "Queues without a consumer timeout")


def check_streams(evidence: Evidence) -> Iterator[Result]:
    yield from _lack(evidence, MAX_AGE, "Streams without a limit of age or size", _PREVIEW_OF_AGE)


def _lack(evidence: Evidence, key: str, title: str, lead: str = _PREVIEW) -> Iterator[Finding]:
    if queues := evidence.queues.lacking.get(key):
        names = [in_vhost(each.name, each.vhost) for each in islice(queues, EXAMPLES_MAX)]
        remedy, commands = f"Set {key} in the one policy that applies to each.", evidence.queues.commands[key]
        yield Finding(
            f"{title}: {list_some(names, len(queues))}.",
            f"{remedy} {lead}" if commands else remedy,
            commands=commands,
        )
