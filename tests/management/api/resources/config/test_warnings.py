"""A change that drops messages or switches something off says so, and can be previewed."""

import logging
from typing import Any

import pytest

from node.cli.api_client import ApiClient
from node.cli.effects import LINES_MAX
from node.cli.http_client import Request, send_request
from node.cli.main import main
from node.cli.split_definitions import split_definitions
from node.management.api.warnings import HEADER, LISTED_MAX
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import OPERATOR, POLICY, QUEUE, policy, reasons
from tests.management.api.sockets import served  # noqa: F401

DEAD = {"dead-letter-exchange": "amq.fanout"}
DISCARDING = {"dead-letter-strategy": "at-most-once"}
REFUSING = {"max-length": 1, "overflow": "reject-publish"}
FEDERATED = {"federation-upstream-set": "all"}
OTHER = {"max-length": 100}


def with_jobs(api: ApiDriver, definition: dict[str, Any] | None = None, **arguments: Any) -> ApiDriver:
    """A queue with three messages. The policy `old` comes last, so that no limit keeps them out."""
    assert api("PUT", QUEUE, {"durable": True, "arguments": arguments}).status == 201
    client = api.connect()
    for body in (b"tea", b"milk", b"sugar"):
        client.publish("jobs", body)
    if definition:
        assert api("PUT", "policies/%2F/old", policy(definition)).status == 201
        api.alone.wait(40)  # the backfill counts the bytes
    return api


LOSSES = [
    (None, {"max-length": 1}, "2 of its 3 messages are dropped at once"),
    (DEAD, DEAD | {"max-length": 1}, "2 of its 3 messages are dropped at once; no queue takes"),
    (None, {"dead-letter-exchange": "missing", "max-length": 1}, "2 of its 3 messages are left waiting"),
    (None, {"max-length-bytes": 4}, "max-length-bytes 4"),
    ({"max-length-bytes": 99}, {"max-length-bytes": 4}, "it has 12 bytes"),
    (REFUSING, {"max-length": 1}, "2 of its 3 messages are dropped"),
    (REFUSING | OTHER, OTHER, "overflow reject-publish ends"),
    (
        {"message-ttl": 900_000},
        {"message-ttl": 100},
        "message-ttl 100 milliseconds: older messages are dropped",
    ),
    (None, {"expires": 900_000}, "deleted with its messages; it has 3"),
    (DEAD, OTHER, "dead-letter-exchange ends"),
    (DEAD | DISCARDING, {"dead-letter-exchange": "typo"} | DISCARDING, "no exchange 'typo'"),
    (DEAD, DEAD | DISCARDING, "no queue takes are dropped"),
    (DEAD | {"dead-letter-strategy": "at-least-once"}, DEAD, "at-least-once ends"),
    ({"retain-acked": "1h"}, OTHER, "retain-acked ends"),
    ({"order-by": "routing-key"}, OTHER, "order-by routing-key ends"),
    ({"order-by": "routing-key"}, {"order-by": "header:k"}, "order-by routing-key ends"),
    (FEDERATED, OTHER, "federation ends"),
]


@pytest.mark.parametrize(("old", "new", "text"), LOSSES)
def test_every_way_to_a_loss_is_previewed_and_named(old: Any, new: Any, text: str) -> None:
    api = with_jobs(ApiDriver(), old)
    before = api("GET", "definitions").json
    imported = {"product_name": "Warren", "policies": [{"vhost": "/", "name": "old", **policy(new)}]}
    previews = [
        api("PUT", "dry-run/policies/%2F/old", policy(new)),
        api("PUT", f"dry-run/{POLICY}", policy(new, priority=1)),
        api("POST", "definitions?dry_run=true", imported),
    ]
    assert all(text in " ".join(reasons(each)) for each in previews)
    assert ("takes the place of 'old'" in reasons(previews[1])[0]) == bool(old)
    assert (api("GET", "definitions").json, api("GET", QUEUE).json["messages"]) == (before, 3)
    response = api("PUT", POLICY, policy(new, priority=1))
    assert (response.status, response.body) == (201, b"")
    assert response.headers[HEADER].startswith("queue 'jobs' in the virtual host '/': ")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (None, {"max-length": 3}),
        (None, REFUSING),
        (None, {"delivery-limit": 0}),
        (None, {"message-ttl": 60_000}),
        ({"max-length-bytes": 99}, {"max-length-bytes": 12}),
        ({"message-ttl": 800_000}, {"message-ttl": 900_000}),
        (DEAD, {"dead-letter-exchange": "amq.topic"}),
        ({"retain-acked": "1h"}, {"retain-acked": "2h"}),
        (FEDERATED, FEDERATED | OTHER),
    ],
)
def test_harmless_change_has_no_warning(old: Any, new: Any) -> None:
    api = with_jobs(ApiDriver(), old)
    assert reasons(api("PUT", "dry-run/policies/%2F/old", policy(new))) == []
    assert HEADER not in api("PUT", "policies/%2F/old", policy(new)).headers


def test_policy_that_does_not_win_has_no_warning() -> None:
    api = with_jobs(ApiDriver(), {"retain-acked": "1h"})
    assert reasons(api("PUT", f"dry-run/{POLICY}", policy({"max-length": 0}))) == []  # the older one counts


@pytest.mark.parametrize("kind", ["policies", "operator-policies"])
def test_deletion_or_narrowing_names_what_the_next_policy_drops(
    kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    api = with_jobs(ApiDriver())
    api("PUT", f"{kind}/%2F/p", policy(OTHER, priority=1))
    api("PUT", f"{kind}/%2F/low", policy({"max-length": 1}))
    assert "2 of its 3" in reasons(api("DELETE", f"dry-run/{kind}/%2F/p"))[0]
    assert "2 of its 3" in reasons(api("PUT", f"dry-run/{kind}/%2F/p", policy(OTHER, 1, "^other")))[0]
    with caplog.at_level(logging.WARNING):
        response = api("DELETE", f"{kind}/%2F/p")
    assert response.status == 204 and "2 of its 3" in response.headers[HEADER] and "2 of its 3" in caplog.text
    assert api("GET", QUEUE).json["messages"] == 1


def test_live_argument_names_the_retained_messages() -> None:
    api = with_jobs(ApiDriver())
    api("PATCH", QUEUE, {"arguments": {"x-retain-acked": "1h"}})
    api("POST", f"{QUEUE}/get", {"count": 2, "ackmode": "ack_requeue_false", "encoding": "auto"})
    for value, text in (("1s", "older ones of its 2 retained"), (None, "its 2 retained messages stay")):
        assert text in reasons(api("PATCH", f"dry-run/{QUEUE}", {"arguments": {"x-retain-acked": value}}))[0]
    (capped,) = reasons(api("PUT", f"dry-run/{OPERATOR}", policy({"retain-acked-bytes": 1})))
    assert "the oldest of its 2 retained" in capped
    response = api("PATCH", QUEUE, {"arguments": {"x-retain-acked": None}})
    assert response.status == 204 and "retain-acked ends" in response.headers[HEADER]


def test_policy_cuts_a_stream() -> None:
    api = with_jobs(ApiDriver(), **{"x-queue-type": "stream", "x-max-age": "7D"})
    assert reasons(api("PUT", f"dry-run/{POLICY}", policy({"max-age": "1D"}))) == []
    age, size = sorted(
        reasons(api("PUT", f"dry-run/{POLICY}", policy({"max-age": "1s", "max-length-bytes": 4})))
    )
    assert age.startswith("max-age 1s") and size.startswith("max-length-bytes 4")


def test_exchange_loses_its_alternate_and_its_upstream() -> None:
    api = ApiDriver()
    api("PUT", "exchanges/%2F/jobs", {"type": "fanout"})
    for name in "ab":
        api("PUT", f"parameters/federation-upstream/%2F/{name}", {"value": {"uri": "amqp://127.0.0.1"}})
    api("PUT", POLICY, policy(FEDERATED | {"alternate-exchange": "rest"}))
    federation, alternate = reasons(api("PUT", f"dry-run/{POLICY}", policy({"federation-upstream": "a"})))
    assert federation.startswith("federation from 'b' ends") and "no longer go to 'rest'" in alternate
    api("PUT", "parameters/federation-upstream-set/%2F/s", {"value": [{"upstream": "a"}, {"upstream": "b"}]})
    smaller = {"component": "federation-upstream-set", "name": "s", "value": [{"upstream": "b"}]}
    assert (
        "from 'a' ends" in reasons(api("POST", "definitions/%2F?dry_run=true", {"parameters": [smaller]}))[0]
    )


def test_import_of_rabbitmqs_export_says_what_differs_and_keeps_its_status() -> None:
    operator = {"vhost": "/", "component": "operator_policy", "name": "cap"}
    export = {
        "product_name": "RabbitMQ",
        "rabbitmq_version": "4.2.5",
        "parameters": [operator | {"value": policy({"delivery-limit": 3, "message-ttl": 9})}],
        "queues": [{"vhost": "/", "name": "q", "durable": True, "arguments": {"x-queue-type": "quorum"}}],
    }
    api = ApiDriver()
    skipped, defaults = reasons(api("POST", "definitions?dry_run=true", export))
    assert (
        "skips it for classic_queues (delivery-limit), so it comes with apply-to quorum_queues" in skipped
        and "delivery-limit 20" in defaults
    )
    assert reasons(api("POST", "definitions?dry_run=true", export | {"product_name": "Warren"})) == []
    response = api("POST", "definitions", export)
    assert response.status == 204 and "RabbitMQ skips it" in response.headers[HEADER]


LAZY = {"queue-mode": "lazy", "message-ttl": 1}


@pytest.mark.parametrize(
    ("route", "header", "definition", "apply_to"),
    [
        ("definitions", {"product_name": "RabbitMQ", "rabbitmq_version": "3.13.7"}, LAZY, "classic_queues"),
        ("definitions", {"rabbit_version": "4.2.5", "rabbitmq_version": "4.2.5"}, LAZY, "classic_queues"),
        ("definitions/%2F", {"rabbit_version": "3.13.7"}, LAZY, "classic_queues"),
        ("definitions/%2F", {"rabbit_version": "3.9.29"}, {"message-ttl": 1}, "classic_queues"),
        ("definitions/%2F", {"rabbit_version": "3.10.0"}, {"message-ttl": 1}, "queues"),
        ("definitions", {"product_name": "Warren", "rabbitmq_version": "4.2.0"}, LAZY, "queues"),
        ("definitions/%2F", {"rabbit_version": "4.2.0", "rabbitmq_version": "4.2.0"}, LAZY, "queues"),
        ("definitions", {}, LAZY, "queues"),
    ],
)
def test_import_keeps_a_policy_from_the_queues_that_rabbitmq_kept_it_from(
    route: str, header: dict[str, str], definition: dict[str, Any], apply_to: str
) -> None:
    """Its time to live would drop the messages of the quorum queue. Warren's own exports come back as they are."""
    ttl = {"vhost": "/", "name": "ttl", "pattern": "", "apply-to": "queues", "definition": definition}
    queue = {"vhost": "/", "name": "q", "durable": True, "arguments": {"x-queue-type": "quorum"}}
    api = ApiDriver()
    api("POST", route, header | {"policies": [ttl, None], "queues": [queue]})
    assert [each["apply-to"] for each in api("GET", "policies").json] == [apply_to]
    assert api("GET", "queues/%2F/q").json.get("policy") == ("ttl" if apply_to == "queues" else None)


@pytest.mark.parametrize(("version", "count"), [("4.2.5", 0), ("4.3.0", 1)])
def test_each_part_of_an_import_warns_of_limits_that_spared_nacks(
    version: str, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    limited = policy({"delivery-limit": 3})
    queues = [{"x-queue-type": "quorum", "x-delivery-limit": limit} for limit in (0, -1)]
    export = {
        "product_name": "RabbitMQ",
        "rabbitmq_version": version,
        "policies": [{"vhost": "/", "name": "p", **limited}],
        "parameters": [{"vhost": "/", "component": "operator_policy", "name": "cap", "value": limited}],
        "queues": [
            {"vhost": "/", "name": f"q{at}", "durable": True, "arguments": each}
            for at, each in enumerate(queues)
        ],
    }
    monkeypatch.setattr("node.cli.split_definitions.UNSPLIT_BYTES_MAX", 1)
    monkeypatch.setattr("node.cli.split_definitions.PART_BYTES_MAX", 1)
    api = ApiDriver()
    text = str([reasons(api("POST", "definitions?dry_run=true", part)) for part in split_definitions(export)])
    assert text.count("set unlimited-returns=true") == 4 * count


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("PUT", POLICY, policy({"max-length": "many"})),
        ("PUT", POLICY, policy(OTHER, pattern="(")),
        ("PUT", OPERATOR, policy({"order-by": "routing-key"})),
        ("PUT", "policies/nowhere/p", policy(OTHER)),
        ("DELETE", POLICY, None),
        ("PATCH", QUEUE, {"arguments": {"x-max-priority": 1}}),
        ("PATCH", "queues/%2F/none", {"arguments": {}}),
    ],
)
def test_dry_run_is_refused_as_the_change_is(method: str, path: str, body: Any) -> None:
    api = with_jobs(ApiDriver())
    preview, change = api(method, f"dry-run/{path}", body), api(method, path, body)
    assert (preview.status, preview.json) == (change.status, change.json) and change.status >= 400


def test_commands_preview_and_warn(served: ApiDriver, capsys: pytest.CaptureFixture[str]) -> None:  # noqa: F811
    names = [f"jobs\u00e9\u2028{number}{'x' * 200}" for number in range(LINES_MAX + 3)]
    for name in names:
        assert main(["queues", "declare", name]) == 0
    assert main(["policies", "set", "keep", "^jobs", "retain-acked=1h"]) == 0
    assert main(["queues", "change", names[0], "x-order-by=routing-key"]) == 0
    assert "warning" not in capsys.readouterr().err
    for line, count in (
        (["queues", "change", names[0], "x-order-by=null"], 1),
        (["policies", "set", "limit", "^jobs", "max-length=9", "--priority", "1"], len(names)),
        (["policies", "delete", "keep"], len(names)),
    ):
        assert main([*line, "--dry-run"]) == 0
        assert capsys.readouterr().out.count(" ends: ") == count
    assert main(["policies", "delete", "keep"]) == 0
    output = capsys.readouterr()
    assert output.out == "policy keep deleted\n"
    assert output.err.count("retain-acked ends") == LINES_MAX and "warning: and 3 more" in output.err


def test_header_has_a_few_short_lines(served: ApiDriver) -> None:  # noqa: F811
    for number in range(LISTED_MAX + 3):
        assert main(["queues", "declare", f"jobs\u00e9\u2028{number}{'x' * 200}"]) == 0
    assert main(["policies", "set", "keep", "^jobs", "retain-acked=1h"]) == 0
    request = Request("DELETE", "/api/policies/%2F/keep")
    *lines, rest = send_request(ApiClient(None).target, request, timeout_s=60).warnings
    assert len(lines) == LISTED_MAX and all("retain-acked ends" in each for each in lines)
    assert rest.startswith("and 3 more")
