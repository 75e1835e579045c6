"""For random policies, operator policies and arguments, the answer, the preview and the queue's behaviour agree."""

import random
import shlex
from typing import Any
from urllib.parse import quote, urlencode

import pytest

from node.broker.queue_arguments import QUEUE_ARGUMENTS, Settings
from node.cli.main import main
from node.management.effects.settings import is_same_value
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import served  # noqa: F401
from tests.sweeps import sweep

NAMES = ("jobs", "jobs.eu", "-it's $odd")
PATTERNS = ("", "^jobs", "^jobs$", r"\.eu$", "odd", "^nothing$")
VALUES: dict[str, list[Any]] = {
    "max-length": [2, 4, 50],
    "max-unacked": [1, 3],
    "delivery-rate": ["1/h", "24/D", "2/h"],
    "delivery-limit": [-1, 5, 20],
    "message-ttl": [600_000, 900_000],
    "overflow": ["drop-head", "reject-publish"],
    "fair-by": ["routing-key", "header:customer"],
    "key-max-unacked": [2, 9],
    "retain-acked": ["1h", "2h"],
    "order-by": ["routing-key"],
    "dead-letter-routing-key": ["5", ""],
    "dead-letter-exchange": ["amq.fanout"],
    "consumer-timeout": [60_000, 90_000],
    "max-age": ["1D", "7D"],
    "queue-mode": ["lazy"],
}
BACKLOG = 6
CHANGES = 10
DEFAULTS = Settings()


def some_values(rng: random.Random, prefix: str = "") -> dict[str, Any]:
    keys = rng.sample(list(VALUES)[: rng.choice([3, len(VALUES)])], rng.randint(1, 3))
    return {prefix + key: rng.choice(VALUES[key]) for key in keys}


def path_of(name: str) -> str:
    return f"queues/%2F/{quote(name)}"


def some_request(rng: random.Random) -> tuple[str, str, Any]:
    path = f"{rng.choice(['policies', 'policies', 'operator-policies'])}/%2F/{rng.choice('abc')}"
    match rng.choice(["PUT"] * 4 + ["PATCH", "DELETE"]):
        case "PATCH":
            arguments = {
                name: rng.choice([value, value, None]) for name, value in some_values(rng, "x-").items()
            }
            return "PATCH", path_of(rng.choice(NAMES)), {"arguments": arguments}
        case "DELETE":
            return "DELETE", path, None
    targets = rng.choice(["all", "all", "queues", "quorum_queues"])
    body = {"pattern": rng.choice(PATTERNS), "apply-to": targets, "priority": rng.choice([0, 0, 1])}
    return "PUT", path, body | {"definition": some_values(rng)}


def in_shards(api: ApiDriver) -> dict[str, Settings]:
    """What the replicas act on."""
    records = api.core.metadata.topology.queues("/")
    return {each.name: api.view.queues[each.group]._queues[each.uid].settings for each in records}


def field(settings: Settings, key: str) -> Any:
    return getattr(settings, QUEUE_ARGUMENTS[f"x-{key}"].setting)


def in_force(settings: Settings, key: str) -> Any:
    """What a queue does when it is full has no effect without a limit."""
    is_idle = key == "overflow" and settings.length_max < 0
    return field(DEFAULTS if is_idle else settings, key)


def declare_and_fill(api: ApiDriver, rng: random.Random) -> None:
    for name in NAMES:
        kind = {
            "x-queue-type": "classic" if name == NAMES[0] else rng.choice(["classic", "quorum", "stream"])
        }
        while (
            api("PUT", path_of(name), {"durable": True, "arguments": kind | some_values(rng, "x-")}).status
            != 201
        ):
            pass
        api.connect().publish(name, *[b"job"] * BACKLOG)


def check_changed(answer: Any, before: dict[str, Settings], after: dict[str, Settings]) -> None:
    named = {
        (name, each["key"]): (each["before"], each["after"])
        for change in answer["changed"]
        for name in change["names"]
        for each in change["settings"]
    }
    for name in NAMES:
        for key in VALUES.keys() - {"queue-mode"}:
            real = in_force(before[name], key), in_force(after[name], key)
            told = named.pop((name, key), None)
            assert (told is None) == is_same_value(key, *real), (name, key, real)
            assert told is None or real == tuple(
                field(DEFAULTS, key) if each is None else each for each in told
            )
    assert not named


def check_overridden(api: ApiDriver, answer: Any, path: str, body: Any) -> None:
    """A value that the answer does not except is in force, and one that it calls overridden is not."""
    if "definition" in body:
        query = urlencode({key: body[key] for key in ("pattern", "apply-to")})
        names, wanted = api("GET", f"matches/%2F?{query}").json["queues"]["names"], body["definition"]
    else:
        names = [name for name in NAMES if path == path_of(name)]
        wanted = {name[2:]: value for name, value in body["arguments"].items() if value is not None}
    real = in_shards(api)
    for name in names:
        groups = [each for each in answer["overridden"] if name in each["names"]]
        warned = " ".join(each["reason"] for each in answer["warnings"] if each["name"] == name)
        for key, value in wanted.items():
            holds = key != "queue-mode" and is_same_value(key, field(real[name], key), value)
            is_excepted = (
                any(each["key"] in (key, None) for each in groups) or f"{key} has no effect" in warned
            )
            assert holds or is_excepted, (name, key)
            assert not (holds and any(each["key"] == key and each["by"] for each in groups)), (name, key)


def check_behaviour(api: ApiDriver, name: str) -> None:
    """A client sees the limits that the queue's view shows."""
    shown = api("GET", path_of(name)).json
    value = {key: each["value"] for key, each in shown["settings"].items() if "no_effect" not in each}
    if shown["type"] == "stream":
        return
    assert api("DELETE", f"{path_of(name)}/contents").status == 204
    api.connect().publish(name, *[b"job"] * BACKLOG)
    held = min(BACKLOG, value.get("max-length", BACKLOG))
    assert api("GET", path_of(name)).json["messages"] == held
    limits = [held, value.get("max-unacked"), value.get("key-max-unacked")]
    limits += [1] * bool(value.keys() & {"delivery-rate", "order-by"})
    get = {"count": BACKLOG, "ackmode": "ack_requeue_false", "encoding": "auto"}
    assert len(api("POST", f"{path_of(name)}/get", get).json) == min(filter(None, limits))


@pytest.mark.parametrize("seed", sweep(range(40), sample=range(4)))
def test_answer_preview_and_behaviour_agree(seed: int) -> None:
    rng, api = random.Random(seed), ApiDriver()
    declare_and_fill(api, rng)
    for _ in range(CHANGES):
        method, path, body = some_request(rng)
        before, counts = in_shards(api), [each["messages"] for each in api("GET", "queues").json]
        preview, answer = api(method, f"dry-run/{path}", body), api(method, f"{path}?effects=true", body)
        assert (preview.status, preview.json) == (answer.status, answer.json)
        if answer.status != 200:
            continue
        api.alone.wait(5)
        check_changed(answer.json, before, in_shards(api))
        if body is not None:
            check_overridden(api, answer.json, path, body)
        after = api("GET", "queues").json
        losers = [each["name"] for each, count in zip(after, counts, strict=True) if each["messages"] < count]
        assert losers == sorted(
            {each["name"] for each in answer.json["warnings"] if " at once" in each["reason"]}
        )
    for name in NAMES:
        check_behaviour(api, name)


@pytest.mark.parametrize("seed", sweep(range(10), sample=[0]))
def test_suggested_commands_put_the_value_in_force(served: ApiDriver, seed: int) -> None:  # noqa: F811
    rng, followed = random.Random(seed), 0
    declare_and_fill(served, rng)
    for _ in range(3 * CHANGES):
        method, path, body = some_request(rng)
        answer = served(method, f"{path}?effects=true", body)
        override = next((each for each in answer.json.get("overridden", ()) if each["commands"]), None)
        if override is None:
            continue
        before = in_shards(served)
        for command in override["commands"]:
            assert main(shlex.split(command)[1:]) == 0, command
        name, key = override["names"][0], override["key"]
        changed = {each for each, settings in in_shards(served).items() if settings != before[each]}
        assert changed <= set(override["names"] if override["kind"] == "queue" else ()) or override["instead"]
        followed += 1
        if key is None:
            kind = "operator_policy" if "operator" in path else "policy"
            for name in override["names"] if override["kind"] == "queue" else ():
                winner = getattr(served.core.metadata.topology.queue("/", name), kind)
                kept = served(
                    "GET", f"{path.partition('/')[0]}/%2F/{quote(override['by']['policy'], safe='')}"
                ).json
                assert winner.definition == kept["definition"] | body["definition"]
        else:
            value = body["definition"][key] if "definition" in body else body["arguments"][f"x-{key}"]
            assert is_same_value(key, field(in_shards(served)[name], key), value), override
    assert followed
