"""An answer says which queues have changed, what overrides the rest, and only the losses that there are."""

import shlex
from typing import Any
from urllib.parse import quote

import pytest

from node.cli.main import main
from node.management.api.warnings import HEADER
from node.management.effects import outcome, overrides
from node.protocols.amqp091.wire.methods import BasicConsume, BasicGet
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import OPERATOR, POLICY, QUEUE, policy, reasons
from tests.management.api.sockets import served  # noqa: F401

Capture = pytest.CaptureFixture[str]
HOUSE = "policies/%2F/house"
STREAM = {"x-queue-type": "stream"}


def with_backlog(api: ApiDriver, arguments: dict[str, Any] | None = None) -> ApiDriver:
    assert api("PUT", QUEUE, {"durable": True, "arguments": arguments or {}}).status == 201
    api.connect().publish("jobs", *[b"four"] * 7)
    return api


def take(api: ApiDriver, count: int, mode: str = "ack_requeue_false") -> int:
    return len(api("POST", f"{QUEUE}/get", {"count": count, "ackmode": mode, "encoding": "auto"}).json)


def suggested(text: str) -> list[list[str]]:
    return [
        shlex.split(each)[1:] for each in text[text.index("warren policies") :].splitlines()[0].split(" && ")
    ]


def test_hidden_policy_names_the_command_that_stops_a_flood(served: ApiDriver, capsys: Capture) -> None:  # noqa: F811
    api = with_backlog(served)
    api("PUT", HOUSE, policy({"delivery-limit": 20}, pattern=""))
    assert main(["policies", "set", "flood", "^jobs$", "fair-by=header:customer", "delivery-rate=6/h"]) == 0
    output = capsys.readouterr()
    assert output.out == "policy flood set\n"
    assert "no setting in force has changed" in output.err and "'house' is older" in output.err
    assert [main(each) for each in suggested(output.err)] == [0]
    output = capsys.readouterr()
    assert "changed queue 'jobs': delivery-rate none -> 6/h, fair-by none -> header:customer\n" in output.err
    assert "warning" not in output.err and "delivery-rate is 6 per hour" in output.err
    api.alone.wait(40)
    assert take(api, 7) == 1
    shown = api("GET", QUEUE).json
    assert shown["settings"]["delivery-limit"]["value"] == 20
    assert shown["hidden_policies"] == [{"source": "policy", "policy": "house"}]


def test_command_survives_any_name(served: ApiDriver, capsys: Capture) -> None:  # noqa: F811
    vhost, name = "-shop's", "-é $(x)`"
    assert served("PUT", f"vhosts/{quote(vhost)}", {}).status == 201
    assert main(["queues", "declare", f"--vhost={vhost}", "jobs"]) == 0
    served(
        "PUT",
        f"policies/{quote(vhost)}/old",
        policy({"dead-letter-routing-key": "5", "dead-letter-exchange": ""}),
    )
    assert main(["policies", "set", f"--vhost={vhost}", "--", name, "^jobs", "max-length=9"]) == 0
    assert [main(each) for each in suggested(capsys.readouterr().err)] == [0]
    shown = served("GET", f"queues/{quote(vhost)}/jobs").json
    assert (shown["policy"], shown["settings"]["dead-letter-routing-key"]["value"]) == (name, "5")


def test_hidden_queues_get_their_own_policy_if_others_would_inherit_too() -> None:
    api = with_backlog(ApiDriver())
    api("PUT", "queues/%2F/jobs.free", {"durable": True})
    api("PUT", HOUSE, policy({"message-ttl": 900_000}, 4, "^jobs$"))
    answer = api("PUT", f"{POLICY}?effects=true", policy({"max-unacked": 1})).json
    (hidden,), (change,) = answer["overridden"], answer["changed"]
    assert (change["names"], hidden["names"], answer["matched"]) == (["jobs.free"], ["jobs"], 2)
    assert hidden["commands"] == [
        "warren policies set for-jobs '^jobs$' max-unacked=1 message-ttl=900000 --priority 5 --apply-to queues"
    ]
    matches = api("GET", "matches/%2F?pattern=jobs&apply-to=queues&policy=p&priority=0").json
    assert (matches["queues"]["names"], matches["kept"]) == (
        ["jobs.free"],
        [{"policy": "house", "count": 1, "names": ["jobs"]}],
    )


def test_remedy_for_one_stream_shortens_no_other(served: ApiDriver, capsys: Capture) -> None:  # noqa: F811
    served("PUT", HOUSE, policy({"max-age": "30D", "max-length-bytes": 9000}, pattern=""))
    served("PUT", "queues/%2F/ledger", {"durable": True, "arguments": STREAM})
    given = ["x-queue-type=stream", "x-max-age=1h", "x-max-length-bytes=5000"]
    assert main(["queues", "declare", "clicks", *[f"--argument={each}" for each in given]]) == 0
    lines = [line for line in capsys.readouterr().err.splitlines() if "warren policies" in line]
    assert [main(each) for line in lines for each in suggested(line)] == [0, 0]
    assert {each["name"]: each["effective_policy_definition"] for each in served("GET", "queues").json} == {
        "clicks": {"max-age": "1h", "max-length-bytes": 5000},
        "ledger": {"max-age": "30D", "max-length-bytes": 9000},
    }


def test_each_stricter_source_gets_its_command() -> None:
    api = with_backlog(ApiDriver(), {"x-max-length": 10})
    api("PUT", OPERATOR, policy({"max-length": 20, "expires": 900_000}))
    assert (
        api("PUT", POLICY, policy({"max-length": 30}))
        .headers[HEADER]
        .endswith(
            "warren queues change jobs x-max-length=30 && "
            "warren policies set for-jobs '^jobs$' expires=900000 max-length=30 "
            "--priority 1 --apply-to queues --operator"
        )
    )
    assert [each["value"] for each in api("GET", QUEUE).json["settings"]["max-length"]["overrides"]] == [
        20,
        30,
    ]


@pytest.mark.parametrize(
    ("arguments", "path", "body", "reason"),
    [
        (STREAM, POLICY, policy({"delivery-rate": "1/s"}), "a stream has no delivery-rate"),
        ({}, POLICY, policy({"max-age": "1D"}), "only streams have it"),
        ({}, POLICY, policy({"ha-mode": "all"}), "replicated without it"),
        ({}, POLICY, policy({"alternate-exchange": "a"}) | {"apply-to": "queues"}, "only exchanges have it"),
        ({}, OPERATOR, policy({"retain-acked": "1h"}), "only shortens it"),
        (
            {"x-consumer-timeout": 90_000},
            POLICY,
            policy({"consumer-timeout": 60_000}),
            "its own argument sets 1 minute 30 seconds",
        ),
    ],
)
def test_value_that_cannot_hold_has_its_reason(arguments: Any, path: str, body: Any, reason: str) -> None:
    answer = with_backlog(ApiDriver(), arguments)("PUT", f"{path}?effects=true", body).json
    (override,) = answer["overridden"]
    assert reason in override["reason"] and (answer["changed"], override["commands"]) == ([], [])


def test_declaration_names_the_arguments_that_are_not_in_force(served: ApiDriver, capsys: Capture) -> None:  # noqa: F811
    served("PUT", OPERATOR, policy({"max-length": 5}))
    given = ["delivery-rate=6/m", "x-max-length=9", "x-max-unacked=3"]
    assert main(["queues", "declare", "jobs", *[f"--argument={each}" for each in given]]) == 0
    output = capsys.readouterr()
    assert output.out == "queue jobs declared\n" and output.err.count("warning") == 2
    assert "did you mean x-delivery-rate?" in output.err and "sets the stricter 5" in output.err
    assert "per minute" not in output.err


def test_import_names_the_older_policy_that_hides_one_of_the_file() -> None:
    api = with_backlog(ApiDriver())
    api("PUT", HOUSE, policy({"delivery-limit": 20}, pattern="^jobs"))
    policies = [
        {"vhost": "/", "name": "p", **policy({"max-length": 90}, pattern="^jobs|^new")},
        {"vhost": "/", "name": "first", **policy({"max-length": 80}, 1, "^new")},
    ]
    file = {"policies": policies, "queues": [{"vhost": "/", "name": name} for name in ("jobs.2", "new")]}
    plan = api("POST", "definitions?dry_run=true", file).json
    assert [each["names"] for each in plan["overridden"]] == [["jobs", "jobs.2"]]
    assert api("POST", "definitions?remarks=true", file).json["overridden"] == plan["overridden"]


def test_like_queues_are_examined_once(monkeypatch: pytest.MonkeyPatch) -> None:
    api, calls = ApiDriver(), list[str]()
    api("POST", "definitions", {"queues": [{"vhost": "/", "name": f"jobs{at}"} for at in range(300)]})
    for module in (outcome, overrides):
        real = module.__dict__["settings_in_force"]
        monkeypatch.setattr(
            module, "settings_in_force", lambda each, real=real: calls.append(each.name) or real(each)
        )
    (change,) = api("PUT", f"dry-run/{POLICY}", policy({"max-length": 5})).json["changed"]
    assert (len(change["names"]), len(calls)) == (300, 3)


def test_remedies_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(overrides, "REMEDIES_MAX", 2)
    api = ApiDriver()
    for length in range(3):
        api("PUT", f"{QUEUE}{length}", {"durable": True, "arguments": {"x-max-length": length}})
    found = api("PUT", f"dry-run/{POLICY}", policy({"max-length": 5})).json["overridden"]
    assert [len(each["commands"]) for each in found] == [1, 1, 0]


def fail_twice(api: ApiDriver) -> None:
    assert [take(api, 2, "reject_requeue_true") for _ in range(2)] == [2, 2]


def hold_five(api: ApiDriver) -> None:
    api.connect().send(1, *[BasicGet(queue="jobs")] * 5)
    api.alone.wait(5)


def retain_all(api: ApiDriver) -> None:
    assert take(api, 7) == 7


RETAINING = {"x-retain-acked": "1h"}


@pytest.mark.parametrize(
    ("arguments", "prepare", "key", "harmless", "harmful"),
    [
        ({}, fail_twice, "delivery-limit", 2, 1),
        ({}, None, "message-ttl", 60_000, 1_000),
        ({}, None, "max-length", 7, 6),
        ({}, None, "max-length-bytes", 28, 27),
        ({}, hold_five, "max-length", 2, 1),
        ({}, hold_five, "max-length-bytes", 8, 7),
        (STREAM, None, "max-age", "1h", "1s"),
        (STREAM, None, "max-length-bytes", 28, 4),
        (RETAINING, retain_all, "retain-acked", "30m", "1s"),
        (RETAINING, retain_all, "retain-acked-bytes", 28, 4),
    ],
)
def test_warning_comes_exactly_when_messages_go(
    arguments: Any, prepare: Any, key: str, harmless: Any, harmful: Any
) -> None:
    api = with_backlog(ApiDriver(), arguments)
    if prepare is not None:
        prepare(api)

    def kept() -> int:
        shown = api("GET", QUEUE).json
        return int(shown["messages"] + shown.get("retained", {}).get("messages", 0))

    for value in (harmless, harmful):
        warnings = reasons(api("PATCH", f"{QUEUE}?effects=true", {"arguments": {f"x-{key}": value}}))
        api.alone.wait(100)
        assert bool(warnings) == (kept() < 7) == (value is harmful), warnings


def test_backlog_that_expires_in_a_moment_is_warned_of() -> None:
    assert reasons(with_backlog(ApiDriver())("PUT", f"dry-run/{POLICY}", policy({"message-ttl": 20_000})))


@pytest.mark.parametrize("limit", [{"delivery-limit": 0}, {"message-ttl": 1_000}])
def test_messages_that_wait_for_a_retry_are_warned_of(limit: dict[str, int]) -> None:
    api = with_backlog(ApiDriver(), {"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_000})
    assert take(api, 7, "reject_requeue_true") == 7
    (warning,) = reasons(api("PUT", f"{POLICY}?effects=true", policy(limit)))
    api.alone.wait(100)
    assert "wait for a retry" in warning and take(api, 7) == 0


def test_queue_in_use_does_not_expire() -> None:
    api = with_backlog(ApiDriver())
    api.connect().send(1, BasicConsume(queue="jobs"))
    assert reasons(api("PUT", f"dry-run/{POLICY}", policy({"expires": 1_000}))) == []


def test_replay_does_not_count_towards_a_new_length_limit() -> None:
    api = with_backlog(ApiDriver(), RETAINING)
    retain_all(api)
    assert api("POST", f"{QUEUE}/replay", {"since_ms": 0}).status < 300
    limits = {"x-max-length": 1, "x-max-length-bytes": 4}
    assert reasons(api("PATCH", f"{QUEUE}?effects=true", {"arguments": limits})) == []
    assert take(api, 7) == 7
