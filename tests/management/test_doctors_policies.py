"""The policies that the doctor recommends end its findings, and change nothing else."""

import random
import shlex
from typing import Any
from urllib.parse import quote

import pytest

from node.broker.argument_tables import decode_table
from node.cli.main import main
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import policy
from tests.management.api.sockets import served
from tests.sweeps import sweep

__all__ = ["served"]

ITEMS = ("dead-letters", "redelivery", "streams")
NAMES = ("mail", "mail.eu", "mailXeu", "-it's $(odd)", "a|b", "a", "\x1b[2J", "é/\\d+", "dead-letters", "--")
PATTERNS = ("", "^mail", "^mail$", "eu$", "^dead", "^.$")
DEFINITIONS: tuple[dict[str, Any], ...] = (
    {"message-ttl": 600_000},
    {"delivery-limit": -1},
    {"delivery-limit": 3, "max-length": 9},
    {"consumer-timeout": 0},
    {"dead-letter-exchange": "amq.direct"},
    {"dead-letter-exchange": "", "dead-letter-routing-key": "5"},
    {"max-length-bytes": 9000},
)
ARGUMENTS: tuple[dict[str, Any], ...] = (
    {},
    {},
    {"x-queue-type": "stream"},
    {"x-queue-type": "quorum", "x-delivery-limit": -1},
    {"x-max-priority": 5},
    {"x-dead-letter-exchange": "amq.topic"},
)


def declare(api: ApiDriver, name: str, arguments: dict[str, Any] | None = None) -> None:
    body = {"durable": True, "arguments": arguments or {}}
    assert api("PUT", f"queues/%2F/{quote(name, safe='')}", body).status == 201


def findings(api: ApiDriver) -> list[dict[str, Any]]:
    return [each for each in api("GET", "doctor").json["findings"] if each["item"] in ITEMS]


def follow(api: ApiDriver) -> None:
    for command in [line for each in findings(api) for line in each["commands"]]:
        assert main(shlex.split(command.replace(" --dry-run", ""))[1:]) == 0, command
    assert findings(api) == []


def in_force(api: ApiDriver) -> dict[str, dict[str, Any]]:
    queues = api.core.metadata.topology.queues("/")
    return {each.name: dict(decode_table(each.effective_arguments)) for each in queues}


@pytest.mark.parametrize("seed", sweep(range(30), sample=range(3)))
def test_advice_keeps_each_setting_and_each_route(served: ApiDriver, seed: int) -> None:
    rng = random.Random(seed)
    for name in rng.sample(NAMES, 8):
        declare(served, name, rng.choice(ARGUMENTS))
    for name in rng.sample(["house", "for-mail", "for-a"], rng.randint(0, 3)):
        body = policy(rng.choice(DEFINITIONS), rng.choice([-5, 0, 0, 3]), rng.choice(PATTERNS))
        assert served("PUT", f"policies/%2F/{name}", body).status == 201
    before, policies = in_force(served), served("GET", "policies").json
    follow(served)
    after = in_force(served)
    assert all(each in served("GET", "policies").json for each in policies)
    for name, arguments in before.items():
        assert arguments.items() <= after[name].items(), name
        target = after[name].get("x-dead-letter-routing-key")
        if "x-dead-letter-exchange" in arguments:
            assert target == arguments.get("x-dead-letter-routing-key"), name
        elif target is not None:
            assert not after[target].keys() & {"x-message-ttl", "x-max-length", "x-delivery-limit"}, name


def test_command_for_a_stream_changes_nothing_as_it_is_printed(served: ApiDriver) -> None:
    declare(served, "events", {"x-queue-type": "stream"})
    ((command,),) = [each["commands"] for each in findings(served)]
    assert main(shlex.split(command)[1:]) == 0
    assert "x-max-age" not in in_force(served)["events"]


def test_queue_for_dead_letters_has_a_bound_at_which_it_drops_none(served: ApiDriver) -> None:
    for name in ("mail", "later"):
        declare(served, name)
        follow(served)
    after = in_force(served)
    assert after["dead-letters"] == {"x-max-length-bytes": 1 << 30, "x-overflow": "reject-publish"}
    assert after["later"]["x-dead-letter-routing-key"] == "dead-letters"


def test_queue_that_is_declared_later_is_left_alone(served: ApiDriver) -> None:
    declare(served, "mail")
    follow(served)
    declare(served, "mail.wait", {"x-dead-letter-exchange": "amq.direct"})
    assert in_force(served)["mail.wait"] == {"x-dead-letter-exchange": "amq.direct"}


def test_loop_by_the_keys_of_messages_gets_no_delivery_limit(served: ApiDriver) -> None:
    """At that limit, a job would go round without a rejection, and be dropped as a cycle."""
    declare(served, "jobs", {"x-dead-letter-exchange": "amq.fanout"})
    declare(served, "wait", {"x-dead-letter-exchange": "", "x-message-ttl": 300})
    served("POST", "bindings/%2F/e/amq.fanout/q/wait", {})
    follow(served)
    assert "x-delivery-limit" not in in_force(served)["jobs"]


def test_queue_that_would_drop_its_dead_letters_gets_no_delivery_limit(served: ApiDriver) -> None:
    declare(served, "jobs", {"x-dead-letter-exchange": "nowhere", "x-dead-letter-strategy": "at-most-once"})
    follow(served)
    assert "x-delivery-limit" not in in_force(served)["jobs"]


def test_queues_of_links_need_nothing() -> None:
    api = ApiDriver()
    declare(api, f"shovel.copy.{'0' * 16}")
    declare(api, "federation: events -> paris", {"x-internal-purpose": "federation"})
    assert findings(api) == []
