"""The table of queue arguments: one row for each, and the settings that the rows make."""

from dataclasses import fields

import pytest

from node.broker.argument_tables import EMPTY, encode_table
from node.broker.queue_arguments import (
    DORMANT_IN_OLD_QUEUES,
    LIMIT_SORT_KEYS,
    QUEUE_ARGUMENTS,
    Change,
    Settings,
    read_settings,
    settings_of,
)
from node.broker.queues.commands.admin import ARGUMENTS_VERSIONS
from node.broker.version import Behaviour
from tests.counting import counted


def test_each_setting_has_one_argument() -> None:
    """No setting can be made in two ways, and none is out of reach."""
    made = sorted(row.setting for row in QUEUE_ARGUMENTS.values() if row.setting)
    derived = ["has_low_lanes"]  # from x-max-priority, before other settings override that
    assert sorted(made + derived) == sorted(field.name for field in fields(Settings))


def test_what_changes_online_can_be_set_by_policy() -> None:
    """A policy comes to queues that are running: what may change there has a setting, and a policy may set it."""
    online = [row for row in QUEUE_ARGUMENTS.values() if row.change is Change.LIVE]
    assert all(row.setting and row.by_policy for row in online)
    assert {"x-max-length", "x-message-ttl", "x-delivery-limit"} <= {row.name for row in online}


def test_no_argument_is_dormant_in_queues_that_their_records_cannot_tell_apart() -> None:
    assert [
        name for name in DORMANT_IN_OLD_QUEUES if QUEUE_ARGUMENTS[name].since > Behaviour.RELEASE_1_1
    ] == []


@pytest.mark.parametrize("name", LIMIT_SORT_KEYS)
def test_each_limit_can_rank_its_values(name: str) -> None:
    values = QUEUE_ARGUMENTS[name].values
    pairs = [pair for pair in [(1, 2), ("59s", "1m"), ("59/m", "1/s")] if values.check(pair[0], {}) is None]
    strict, lax = map(values.rank, pairs[0])
    assert strict is not None
    assert lax is not None
    assert strict < lax


def test_versions_keep_the_positions_that_configurations_have_stored() -> None:
    assert ARGUMENTS_VERSIONS[:5] == [18, 19, 20, 21, 22]


@pytest.mark.parametrize(
    "table", [b"", EMPTY, b"\x00", encode_table({"x-max-length": -1, "x-message-ttl": "1"})]
)
def test_settings_are_those_of_a_plain_queue_where_arguments_make_no_sense(table: bytes) -> None:
    """A replica reads whatever is in the log; what is not valid has no effect."""
    assert settings_of(table) == Settings()


def test_settings_follow_the_arguments() -> None:
    """What follows from several arguments is worked out from all of them."""
    settings = read_settings(
        {"x-overflow": "reject-publish-dlx", "x-max-length": 3, "x-dead-letter-exchange": ""}
    )
    assert settings == Settings(overflow="reject-publish-dlx", length_max=3, dead_letter_exchange="")
    assert settings.can_refuse
    assert settings.dead_letters_rejected
    assert settings.dead_letters
    assert not read_settings({"x-overflow": "reject-publish"}).can_refuse


def test_reading_few_arguments_costs_little_at_an_older_version() -> None:
    """A changed queue has its arguments read at each version, in one step (seed 396 of the swarm)."""
    arguments = {"x-max-length": 5}
    read_settings(arguments, Behaviour.RELEASE_1_0)
    with counted() as work:
        assert read_settings(arguments, Behaviour.RELEASE_1_0).length_max == 5
    assert work.lines < 3 * len(QUEUE_ARGUMENTS)
