"""Who plays what in a seed: the protocol of each client, and the habit of each subscriber."""

import random
from enum import Enum
from functools import partial
from typing import NamedTuple

from tests.contract.driver import Dialect
from tests.contract.drivers import dialects
from tests.contract.drivers.amqp091 import AmqpDriver

EXCLUSIVE = Dialect(
    "amqp091", "AMQP 0-9-1", partial(AmqpDriver, is_exclusive=True), "exclusive", has_transactions=True
)
DIALECTS = {str(each): each for each in (*dialects(), EXCLUSIVE)}
del DIALECTS["STOMP-1.0"]  # it has no NACK
CAREFUL = ("AMQP-0-9-1", "STOMP-durable", "AMQP-1.0-durable", "MQTT-3.1.1-persistent")
"""Their queues outlast a connection, and any leap of the clocks."""
SHARING = ("AMQP-0-9-1", "STOMP-durable")
"""A second client of the same name consumes from the same queue."""
WITHOUT_QUEUE = ("MQTT-3.1.1-clean", "MQTT-5-clean", "stream")
"""No policy gives their messages a TTL."""


class Habit(Enum):
    """What a subscriber does with its messages."""

    ACKS = "acks"
    STALLS = "stalls"
    NEVER_ACKS = "never acks"
    REJECTS = "rejects"
    REQUEUES = "requeues"


SECOND_HABITS = (Habit.STALLS, Habit.NEVER_ACKS, Habit.REJECTS, Habit.REJECTS, Habit.REQUEUES)


class Role(NamedTuple):
    """That of one subscriber."""

    dialect: Dialect
    habit: Habit
    acks_automatically: bool = False


class Roles(NamedTuple):
    """The `careless` subscribers have queues of their own, and the `rivals` stall on that of the careful one."""

    publisher: Dialect
    careful: Role
    careless: list[Role]
    rivals: list[Role]


def draw_roles(rng: random.Random) -> Roles:
    """The first careless subscriber always stalls."""
    careful = rng.choice(CAREFUL)
    has_rival = careful in SHARING and rng.random() < 0.5
    return Roles(
        rng.choice([each for each in DIALECTS.values() if each.has_topics]),
        Role(DIALECTS[careful], Habit.ACKS),
        [_draw_role(rng, Habit.STALLS), _draw_role(rng, rng.choice(SECOND_HABITS))],
        [Role(DIALECTS[careful], Habit.STALLS)] if has_rival else [],
    )


def _draw_role(rng: random.Random, habit: Habit) -> Role:
    """Only the dialects with transactions can reject."""
    must_reject = habit in (Habit.REJECTS, Habit.REQUEUES)
    dialect = rng.choice([each for each in DIALECTS.values() if each.has_transactions or not must_reject])
    return Role(dialect, habit, acks_automatically=habit is Habit.STALLS and rng.random() < 0.5)
