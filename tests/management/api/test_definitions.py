"""Definitions over HTTP: what is exported, what an import changes, and what it says before."""

import json
from base64 import b64decode, b64encode
from hashlib import sha256, sha512
from pathlib import Path
from typing import Any

import pytest

from node.broker.events import NOT_A_DESTINATION_TEXT
from node.broker.metadata import changes
from node.broker.metadata.accounts.passwords import verify_password
from node.broker.metadata.records import Scope
from node.broker.version import NEWEST
from node.management.definitions.definitions import FOREIGN_HASHES_TEXT
from node.management.definitions.export_notes import REFUSED_TEXT
from node.management.definitions.topology import BindingSection, QueueSection
from tests.broker.metadata.driver import MetadataDriver
from tests.compatibility.new_arguments import pretend_is_new
from tests.management.api.client import ApiDriver
from tests.management.api.definitions import ANNA, BINDING, EXCHANGE, OPERATOR, POLICY, QUEUE, SHA256

RABBITMQ = Path(__file__).parents[2] / "golden/definitions/rabbitmq-3.10.8.json"
PATTERNS = {"write": "^j", "read": ".*"}
PERMISSION = {"user": "anna", "vhost": "v", "configure": "", **PATTERNS}
DEFINITIONS: dict[str, Any] = {
    "rabbit_version": "3.10.8",
    "vhosts": [
        {"name": "/", "description": "", "tags": []},
        {"name": "v", "description": "d", "tags": ["b", "a"]},
    ],
    "users": [ANNA],
    "permissions": [PERMISSION],
    "topic_permissions": [{"user": "anna", "vhost": "v", "exchange": "t", **PATTERNS}],
    "queues": [QUEUE],
    "exchanges": [EXCHANGE],
    "bindings": [BINDING],
    "policies": [POLICY],
    "parameters": [
        {"vhost": "/", "component": "shovel", "name": "s", "value": {"a": None}},
        OPERATOR,
        {"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 9}},
    ],
    "global_parameters": [{"name": "region", "value": "north"}],
}


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


def test_export_is_what_was_imported(api: ApiDriver) -> None:
    """A second import changes nothing."""
    assert api("POST", "definitions", DEFINITIONS).status == 200
    exported = api("GET", "definitions").json
    guest = exported["users"].pop(0)
    own = [each for each in exported["permissions"] if each["user"] == guest["name"] == "guest"]
    assert [each["vhost"] for each in own] == ["/", "v"]  # whoever makes a vhost may use it, as in RabbitMQ
    exported["permissions"] = [each for each in exported["permissions"] if each not in own]
    assert {key: exported[key] for key in DEFINITIONS if key != "rabbit_version"} == {
        key: value for key, value in DEFINITIONS.items() if key != "rabbit_version"
    }
    planned = api("POST", "definitions?dry_run=true", exported).json
    assert (planned["changes"], planned["left_out"]) == ([], [])
    assert api("GET", "queues/%2F/jobs").json["operator_policy"] == "o"


def test_users_keep_their_passwords(api: ApiDriver) -> None:
    """Hashes of RabbitMQ are taken as they are. A plain password that is right already changes nothing."""
    api("POST", "definitions", DEFINITIONS)
    assert verify_password(api.core.metadata.accounts.user("anna"), "test12")
    plain = {"users": [{"name": "anna", "tags": "management", "password": "test12"}]}
    assert api("POST", "definitions?dry_run=true", plain).json["changes"] == []
    plain["users"][0]["password"] = "other"
    assert api("POST", "definitions", plain).status == 204
    assert verify_password(api.core.metadata.accounts.user("anna"), "other")
    assert api("POST", "definitions", {"users": [{"name": "anna", "tags": ["monitoring"]}]}).status == 204
    assert api.core.metadata.accounts.user("anna").tags == ("monitoring",)
    assert verify_password(api.core.metadata.accounts.user("anna"), "other")
    assert api.core.metadata.limits.of(Scope.USER, "anna") == {"max-channels": 5}


def test_definitions_of_rabbitmq_are_imported(api: ApiDriver) -> None:
    """The file comes from a RabbitMQ that used all of its features."""
    wanted = json.loads(RABBITMQ.read_text())
    assert api("POST", "definitions", wanted).status == 200
    plan = api("POST", "definitions?dry_run=true", wanted).json
    assert plan["changes"] == []
    assert [each["name"] for each in plan["left_out"]] == ["cluster_name"]
    topology = api.core.metadata
    for user, password in (
        ("anna", "old secret"),
        ("cy", "pä$$ wörd"),
        ("sha512", "p-sha512"),
        ("md5", "p-md5"),
    ):
        assert verify_password(topology.accounts.user(user), password)


def test_imported_queue_has_counters_before_its_shard_knows_it(api: ApiDriver, monkeypatch) -> None:
    monkeypatch.setattr("node.control.reconciler.Reconciler.tick", lambda _: False)
    api("POST", "definitions", {"queues": [{"vhost": "/", "name": "new", "durable": True}]})
    shown, record = api("GET", "queues/%2F/new").json, api.core.metadata.topology.queue("/", "new")
    assert not api.core.knows_queue(record.group, record.uid)
    assert (shown["messages_lost"], shown["books"]["received"]) == (0, 0)


def test_super_stream_is_imported_and_exported(api: ApiDriver) -> None:
    stream = {"x-queue-type": "stream", "x-max-length-bytes": 900}
    here = {"vhost": "/", "durable": True, "auto_delete": False}
    binding = {"vhost": "/", "source": "bills", "destination_type": "queue"}
    wanted = {
        "queues": [here | {"name": f"bills-{at}", "arguments": stream} for at in range(2)],
        "exchanges": [
            here
            | {"name": "bills", "type": "direct", "internal": False, "arguments": {"x-super-stream": True}}
        ],
        "bindings": [
            binding
            | {
                "destination": f"bills-{at}",
                "routing_key": str(at),
                "arguments": {"x-stream-partition-order": at},
            }
            for at in range(2)
        ],
        "policies": [
            {
                "vhost": "/",
                "name": "week",
                "pattern": "^bills",
                "apply-to": "streams",
                "priority": 0,
                "definition": {"max-age": "7D"},
            }
        ],
    }
    assert api("POST", "definitions", wanted).status == 204
    assert api.core.metadata.topology.queue("/", "bills-1").settings.max_age == "7D"
    exported = api("GET", "definitions").json
    assert all(each in exported[section] for section, entities in wanted.items() for each in entities)


def test_export_names_the_settings_that_only_warren_has(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/keyed", {"durable": True, "arguments": {"x-order-by": "routing-key"}})
    api("PUT", "policies/%2F/kept", {"pattern": "^kept", "definition": {"retain-acked": "1h"}})
    notes = " ".join(api("GET", "definitions").json["notes"])
    assert "x-order-by without effect" in notes and "remove retain-acked from the policy 'kept'" in notes


def test_the_length_of_a_hash_tells_its_algorithm(api: ApiDriver) -> None:
    """RabbitMQ's files need not name it."""
    stored = b64encode(b"salt" + sha512(b"salt" + b"secret").digest()).decode()
    api("POST", "definitions", {"users": [{"name": "di", "tags": "", "password_hash": stored}]})
    assert verify_password(api.core.metadata.accounts.user("di"), "secret")
    api("DELETE", "users/di")


def test_export_says_whose_password_rabbitmq_cannot_check(api: ApiDriver) -> None:
    """There, no password is right for such a user. Warren reads its own hash beside."""
    users = [{"name": name, "tags": "", "password": password} for name, password in (("bo", "b"), ("cy", ""))]
    api("POST", "definitions", {"users": users})
    exported = api("GET", "definitions").json
    guest, bo, cy = exported["users"]
    assert [user["hashing_algorithm"] for user in exported["users"]] == [SHA256] * 3
    assert (
        b64decode(guest["password_hash"])[4:]
        == sha256(b64decode(guest["password_hash"])[:4] + b"guest").digest()
    )
    assert (bo["password_hash"], cy["password_hash"]) == ("", "")
    assert exported["notes"] == [f"{FOREIGN_HASHES_TEXT} bo"]
    api("DELETE", "users/bo")
    assert api("POST", "definitions", exported).status == 204
    assert verify_password(api.core.metadata.accounts.user("bo"), "b")
    assert api("POST", "definitions?dry_run=true", exported).json["changes"] == []


def test_export_says_what_rabbitmq_would_refuse(api: ApiDriver) -> None:
    """It stays in the file, because Warren must get it back."""
    policy, user = (
        POLICY | {"definition": {"ha-mode": "all", "expires": 9}},
        ANNA | {"limits": {"max-publish-rate": 5}},
    )
    api("POST", "definitions", {"policies": [policy], "users": [user]})
    assert api("GET", "definitions").json["notes"] == [
        f"{REFUSED_TEXT} ha-mode from the policy 'p' in the vhost '/'",
        f"{REFUSED_TEXT} max-publish-rate from the limits of the user 'anna'",
    ]


def test_export_of_a_vhost_fits_into_another(api: ApiDriver) -> None:
    api("POST", "definitions", DEFINITIONS)
    exported = api("GET", "definitions/%2F").json
    assert exported["queues"] == [{key: value for key, value in QUEUE.items() if key != "vhost"}]
    assert {"vhosts", "users", "permissions"}.isdisjoint(exported)
    assert api("POST", "definitions/v", exported).status == 200
    assert api("GET", "definitions/v").json == exported | {"original_vhost_name": "v"}
    assert api("POST", "definitions/none", exported).status == 404


def test_dry_run_shows_the_difference_and_changes_nothing(api: ApiDriver) -> None:
    api("POST", "definitions", DEFINITIONS)
    wanted = {"policies": [POLICY | {"priority": 2}], "queues": [QUEUE, QUEUE | {"name": "new"}]}
    planned = api("POST", "definitions?dry_run=true", wanted).json
    assert planned["same"] == {"queue": 1}
    assert planned["changes"] == [
        {
            "action": "change",
            "kind": "policy",
            "vhost": "/",
            "name": "p",
            "before": POLICY,
            "after": POLICY | {"priority": 2},
        },
        {
            "action": "add",
            "kind": "queue",
            "vhost": "/",
            "name": "new",
            "before": None,
            "after": QUEUE | {"name": "new"},
        },
    ]
    assert api("GET", "queues/%2F/new").status == 404


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        ({"queues": [QUEUE | {"durable": False}]}, "it is there with other properties, and stays as it is"),
        (
            {"queues": [QUEUE | {"name": "s", "arguments": {"x-queue-type": "jms"}}]},
            "invalid arg 'x-queue-type' for queue 's' in vhost '/': unsupported queue type 'jms'",
        ),
        ({"exchanges": [EXCHANGE | {"name": "r", "type": "x-none"}]}, "unknown exchange type 'x-none'"),
        ({"bindings": [BINDING | {"destination": "none"}]}, "there is no queue 'none'"),
        ({"exchanges": [EXCHANGE | {"name": "amq.own"}]}, "names that begin with 'amq.' are reserved"),
        ({"bindings": [BINDING | {"source": ""}]}, "the default exchange cannot have further bindings"),
        (
            {"bindings": [BINDING | {"source": "amq.rabbitmq.log"}]},
            "there is no exchange 'amq.rabbitmq.log'",
        ),
        ({"policies": [POLICY | {"priority": 1.5}]}, "its priority must be a whole number"),
        ({"vhosts": ["v"]}, "it is not an object"),
        (
            {"bindings": [BINDING | {"destination": "amq.rabbitmq.event", "destination_type": "exchange"}]},
            NOT_A_DESTINATION_TEXT.format("amq.rabbitmq.event"),
        ),
        ({"queue": [QUEUE]}, "definitions have no such section"),
        (
            {"permissions": [PERMISSION | {"read": r"(a)\1"}]},
            r"invalid pattern '(a)\1': backreferences are not supported: write the text out",
        ),
        (
            {"policies": [POLICY | {"definition": {"of-a-plugin": 1}}]},
            '[{<<"of-a-plugin">>,1}] are not recognised policy settings',
        ),
    ],
)
def test_what_cannot_be_here_is_left_out_with_the_reason(
    api: ApiDriver, wanted: Any, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The rest is imported, and answer and log name what is missing."""
    api("POST", "definitions", DEFINITIONS)
    wanted = {**wanted, "global_parameters": [{"name": "g", "value": 1}]}
    planned = api("POST", "definitions?dry_run=true", wanted).json
    assert [each["reason"] for each in planned["left_out"]] == [reason]
    assert len(planned["changes"]) == 1
    answer = api("POST", "definitions", wanted)
    assert (answer.status, answer.json) == (200, {"left_out": planned["left_out"], "no_effect": []})
    assert reason in caplog.text
    assert api("GET", "global-parameters/g").status == 200


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        ({"queues": {}}, ""),
        ({"queues": QUEUE}, "queues must be a list of objects"),
        ({"queues": [{"vhost": "/"}]}, "name must be a string in {'vhost': '/'}"),
        (
            {"queues": [QUEUE | {"arguments": 1}]},
            "arguments must be an object in {'vhost': '/', 'name': 'jobs'}",
        ),
        (
            {"queues": [QUEUE | {"vhost": "none"}]},
            "there is no vhost 'none', which is in {'vhost': 'none', 'name': 'jobs'}",
        ),
        (
            {"policies": [POLICY | {"priority": "1"}]},
            "priority must be a whole number in {'vhost': '/', 'name': 'p'}",
        ),
        ({"bindings": [BINDING | {"destination_type": "x"}]}, "destination_type must be queue or exchange"),
        ({"queues": [QUEUE | {"name": "\ud800"}]}, "no valid Unicode"),
        ({"users": [{"name": "u", "password": 5}]}, "password must be a string"),
        ({"users": [ANNA | {"password": "p"}]}, "without a password_hash"),
        ({"users": [{"name": "u", "tags": [{}]}]}, "tags must be a list of strings"),
        ({"permissions": [PERMISSION | {"user": "u", "vhost": "/"}]}, "there is no user 'u'"),
        # Whoever has no topic permission may use all routing keys.
        (
            {
                "vhosts": [{"name": "v"}],
                "users": [ANNA],
                "topic_permissions": [PERMISSION | {"exchange": "t", "read": "("}],
            },
            "invalid pattern '(': missing )",
        ),
    ],
)
def test_definitions_that_make_no_sense_change_nothing(api: ApiDriver, wanted: Any, reason: str) -> None:
    answer = api("POST", "definitions", {**wanted, "exchanges": [EXCHANGE]})
    assert answer.status == (400 if reason else 204)
    if reason:
        assert reason in answer.json["reason"]
        assert api("GET", "exchanges/%2F/news").status == 404


@pytest.mark.parametrize("body", [b"", b"{", b"[]"])
def test_import_of_what_is_no_object_is_refused(api: ApiDriver, body: bytes) -> None:
    answer = api("POST", "definitions", body)
    assert (answer.status, answer.json["reason"]) == (400, "failed_to_parse_json")


def test_only_administrators_see_definitions(api: ApiDriver) -> None:
    """They hold the hashes of passwords."""
    api.add_user("mia", "policymaker", "monitoring", vhost="/")
    for path in ("definitions", "definitions/%2F"):
        assert api("GET", path, user="mia").status == 401
        assert api("POST", path, {}, user="mia").status == 401


def test_no_binding_is_exported_whose_queue_was_deleted_meanwhile() -> None:
    """A long export goes on while clients come and go, and their exclusive queues with them."""
    topology = MetadataDriver()
    topology.exchange("news")
    for name, is_exclusive in (("stays", False), ("goes", True)):
        topology.queue(name, exclusive=is_exclusive)
        topology.bind("news", name)
    found = filter(None, BindingSection().exported(topology.machine, None))
    assert next(iter(found))["destination"] == "stays"
    gone = topology.machine.topology.queue("/", "goes")
    assert gone is not None
    topology.run(changes.delete_queue(0, gone.uid))
    assert list(found) == []


def test_import_adds_no_queue_while_memory_is_low(api: ApiDriver) -> None:
    api.core.frontend.set_shortage("low on memory", is_low_on_memory=True)
    answer = api("POST", "definitions", {"queues": [QUEUE | {"name": "new"}]})
    assert (answer.status, answer.json["reason"][:13]) == (503, "low on memory")
    assert api("GET", "queues/%2F/new").status == 404
    assert api("POST", "definitions", {"policies": [POLICY]}).status == 204


def test_a_queue_also_needs_the_version_of_its_live_changes(monkeypatch) -> None:
    pretend_is_new(monkeypatch, "x-dedup-by")
    section, queue = QueueSection(lambda _vhost, _name: 1), {**QUEUE, "arguments": {"x-dedup-window": "1min"}}
    changed = {**queue, "warren_changed_arguments": {"x-dedup-by": "id"}}
    assert section.min_version(queue) < section.min_version(changed) == NEWEST
