"""An import names all that has no effect, takes the odd forms that RabbitMQ 4.2 takes, and takes uploads of forms."""

import asyncio
import io
import json
from pathlib import Path
from typing import Any

import pytest

from node.broker.metadata.accounts.passwords import verify_password
from node.broker.version import NEWEST
from node.cli.http_client import RequestError
from node.management.api.request_body import PARTS_MAX
from node.management.definitions.definitions import Definitions
from tests.compatibility.new_arguments import pretend_is_new
from tests.management.api.client import ApiDriver
from tests.management.api.definitions import (
    ANNA,
    BINDING,
    EXCHANGE,
    OLD,
    OPERATOR,
    POLICY,
    QUEUE,
    at_the_start,
    by_command,
)

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
SHOVEL = {"vhost": "/", "component": "shovel", "name": "mover", "value": {"src-uri": "amqp://u:hush@h"}}
FORM = {"Content-Type": "multipart/form-data; boundary=cut"}


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


def queue(**arguments: Any) -> dict[str, Any]:
    return {
        "queues": [QUEUE | {"arguments": {key.replace("_", "-"): each for key, each in arguments.items()}}]
    }


def form(*fields: tuple[str, bytes]) -> bytes:
    head = '--cut\r\nContent-Disposition: form-data; name="{}"; filename="d.json"\r\n\r\n'
    return b"".join(head.format(name).encode() + value + b"\r\n" for name, value in fields) + b"--cut--\r\n"


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        ({"parameters": [SHOVEL]}, "dest-uri is required"),
        ({"parameters": [SHOVEL | {"component": "federation-upstream"}]}, "it is only stored"),
        ({"parameters": [SHOVEL | {"component": "other"}]}, "Warren has no such component"),
        (
            {"parameters": [OPERATOR | {"value": POLICY | {"definition": {"queue-version": 2}}}]},
            "'queue-version'",
        ),
        (
            {"policies": [POLICY | {"definition": {"ha-mode": "all", "expires": 9}}]},
            "the key 'ha-mode' has no",
        ),
        ({"policies": [POLICY | {"definition": {"federation-upstream-set": 1}}]}, "federates nothing"),
        ({"policies": [POLICY | {"apply-to": "streams"}]}, "has no effect on a stream"),
        ({"policies": [POLICY | {"apply_to": "all"}]}, "'apply_to' is not read"),
        (queue(x_queue_mode="lazy", owner="me"), "the argument 'x-queue-mode' has no effect"),
        (queue(x_queue_leader_locator="min-masters"), "the argument 'x-queue-leader-locator' has no effect"),
        (queue(x_cache_size=128), "the argument 'x-cache-size' has no effect"),
        (queue(message_ttl=5), "write 'x-message-ttl'"),
        ({"queues": [QUEUE | {"Durable": False}]}, "'Durable' is not read"),
        ({"queues": [QUEUE | {"type": "stream"}]}, "'type' is not read"),
        ({"queues": [QUEUE | {"exclusive": True}]}, "'exclusive' is not read"),
        ({"exchanges": [EXCHANGE | {"arguments": {"x-alternate-exchange": "a"}}]}, "'x-alternate-exchange'"),
        ({"vhosts": [{"name": "v", "metadata": {"default_queue_type": "quorum"}}]}, "default_queue_type"),
        ({"vhosts": [{"name": "v", "tracing": "on"}]}, "must be true or false"),
        ({"vhosts": [{"name": "v", "limits": {"max-queues": 1}}]}, "'limits' is not read"),
        (
            {"users": [ANNA | {"hashing_algorithm": "own"}]},
            "the password is not set: unknown hashing algorithm",
        ),
        (
            {"users": [ANNA | {"password_hash": "Z3Vlc3Q="}]},
            "the password is not set: the password hash is no",
        ),
    ],
)
def test_what_has_no_effect_is_imported_and_named(
    api: ApiDriver, wanted: Any, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    """In the answer and the log, and by a dry run, also when it is there already."""
    answer = api("POST", "definitions", wanted)
    (remark,) = answer.json["no_effect"]
    assert (answer.status, answer.json["left_out"]) == (200, [])
    assert reason in remark["reason"]
    assert reason in caplog.text
    assert "hush" not in caplog.text
    plan = api("POST", "definitions?dry_run=true", wanted).json
    assert (plan["changes"], plan["no_effect"]) == ([], [remark])


@pytest.mark.parametrize(
    "wanted",
    [
        {"rabbitmq_definition_format": "cluster", "explanation": "e", "_comment": ["c"], "streams": []},
        {
            "global_parameters": [
                {"name": "cluster_tags", "value": []},
                {"name": "internal_cluster_id", "value": "i"},
            ]
        },
        {
            "vhosts": [
                {
                    "name": "v",
                    "limits": [],
                    "description": None,
                    "metadata": {"default_queue_type": "classic"},
                }
            ]
        },
        {"queues": [QUEUE | {"type": "quorum", "exclusive": False, "arguments": {"x-queue-type": "quorum"}}]},
        {"exchanges": [EXCHANGE | {"durable": "true", "auto_delete": "false", "internal": None}]},
        {"exchanges": [EXCHANGE | {"name": "amq.topic"}, EXCHANGE | {"name": "", "type": "direct"}]},
        {"queues": [QUEUE], "bindings": [BINDING | {"source": "", "routing_key": "jobs"}]},
        {"queues": [QUEUE], "bindings": [BINDING | {"source": "amq.fanout", "routing_key": None}]},
        {"policies": [POLICY | {"priority": 1.0}]},
    ],
)
def test_a_file_that_does_all_it_says_gets_204(api: ApiDriver, wanted: Any) -> None:
    """Scripts compare the status with RabbitMQ's."""
    assert api("POST", "definitions", wanted).status == 204


def test_a_queue_without_a_type_is_the_same_as_a_classic_one(api: ApiDriver) -> None:
    """RabbitMQ exports a type for every queue."""
    api("POST", "definitions", queue())
    assert api("POST", "definitions", queue(x_queue_type="classic")).status == 204


def test_what_rabbitmq_nests_in_users_and_vhosts_is_imported(api: ApiDriver) -> None:
    """Also a hash with a line break, and the flag from before there were tags."""
    wrapped = {"password_hash": f"{OLD['password_hash']}\n", "hashing_algorithm": None}
    user = {"name": "bo", **wrapped, "administrator": True, "permissions": {"v": ALL}}
    vhost = {"name": "v", "metadata": {"protected_from_deletion": True}}
    assert api("POST", "definitions", {"users": [user], "vhosts": [vhost]}).status == 204
    assert verify_password(api.core.metadata.accounts.user("bo"), "test12")
    assert api("GET", "users/bo").json["tags"] == ["administrator"]
    assert api("GET", "permissions/v/bo").json["write"] == ".*"
    assert api("DELETE", "vhosts/v").status == 412


def test_whoever_imports_gets_only_the_permissions_that_the_file_names_for_them(api: ApiDriver) -> None:
    """And none in a vhost that was there before."""
    api.add_vhost("old")
    own = ALL | {"user": "guest", "vhost": "new", "write": ""}
    api("POST", "definitions", {"vhosts": [{"name": "old"}, {"name": "new"}], "permissions": [own]})
    assert (api("GET", "permissions/old/guest").status, api("GET", "permissions/new/guest").json) == (
        404,
        own,
    )


def test_import_into_a_vhost_names_the_sections_that_it_does_not_read(api: ApiDriver) -> None:
    answer = api("POST", "definitions/%2F", {"users": [ANNA], "vhosts": [], "queues": [QUEUE]})
    assert [(each["kind"], each["name"]) for each in answer.json["left_out"]] == [("section", "users")]


@pytest.mark.parametrize("padding", [0, 40_000])
@pytest.mark.parametrize(
    "way", [at_the_start, by_command, lambda api, file: api("POST", "definitions", file.read_bytes())]
)
def test_a_section_that_stands_twice_is_named(
    api: ApiDriver, tmp_path: Path, caplog: pytest.LogCaptureFixture, way: Any, padding: int
) -> None:
    """RabbitMQ takes the first one, and drops the other in silence. Long bodies have a parser of their own."""
    file = tmp_path / "d.json"
    file.write_text(f'{{"queues": {json.dumps([QUEUE])}, "_": 1, "_": 2,{" " * padding}"queues": []}}')
    way(api, file)
    assert [line for line in caplog.messages if "left out" in line] == [
        "definitions: left out: member ['queues']: an object has it twice, and only the first one counts"
    ]
    assert api.core.metadata.topology.queue("/", "jobs") is not None


def test_a_refusal_by_the_cluster_names_everything(api: ApiDriver) -> None:
    """RabbitMQ answers 400 too if the limit of queues is reached."""
    api("PUT", "vhost-limits/%2F/max-queues", {"value": 0})
    answer = api("POST", "definitions", {"queues": [QUEUE, QUEUE | {"name": "b"}], "parameters": [SHOVEL]})
    assert answer.status == 400
    assert list(answer.json["fields"]) == [
        "queue ['/', 'jobs']", "queue ['/', 'b']", "parameter ['/', 'shovel', 'mover']",
    ]  # fmt: skip


GUEST = {"user": "guest", "vhost": "/"}
LONG_LIST = "^(.*order.*|.*payment.*|.*invoice.*|.*user.*|.*audit.*|.*email.*|.*sms.*|.*stock.*)$"


@pytest.mark.parametrize(
    ("wanted", "is_new"),
    [
        (queue(x_dedup_window="1min"), False),
        (queue(x_dedup_window="1min", x_dedup_by="id"), True),
        ({"policies": [POLICY | {"definition": {"dedup-by": "id"}}]}, True),
    ],
)
def test_a_plan_knows_what_the_last_release_would_misread(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, wanted: Any, is_new: bool
) -> None:
    """Such an import waits for the end of a rolling upgrade."""
    pretend_is_new(monkeypatch, "x-dedup-by")
    plan = asyncio.run(Definitions(api.view, api.core.place).plan(wanted))
    assert (asyncio.run(plan.version()) == NEWEST) == is_new


def test_what_is_left_out_on_purpose_does_not_fail_the_command(
    api: ApiDriver, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    api("POST", "definitions", {"queues": [QUEUE]})
    file, other = tmp_path / "d.json", QUEUE | {"arguments": {"x-max-length": 7}}
    file.write_text(
        json.dumps({"queues": [other], "global_parameters": [{"name": "cluster_name", "value": "a"}]})
    )
    by_command(api, file)
    assert capsys.readouterr().err.count("left out: ") == 2


def test_the_command_names_remarks_and_does_not_count_what_is_left_out(
    api: ApiDriver, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "d.json"
    unknown = QUEUE | {"name": "s", "arguments": {"x-queue-type": "jms"}}
    file.write_text(json.dumps({"queues": [QUEUE, unknown], "parameters": [SHOVEL], "other": [1]}), "utf-16")
    with pytest.raises(RequestError, match="correct or remove 1 object "):
        by_command(api, file)
    out, err = capsys.readouterr()
    assert out == "imported: 1 queues, 1 parameters\n"
    assert [line.split(": ")[1:3] for line in io.StringIO(err)] == [
        ["left out", "section other"],
        ["left out", "queue s in the virtual host /"],
        ["no effect", "parameter shovel mover in the virtual host /"],
    ]


@pytest.mark.each_choice
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("path", ["definitions", "definitions/%2F"])
def test_a_form_is_imported(api: ApiDriver, path: str, encoding: str) -> None:
    """RabbitMQ's own page sends the field `redirect` with it, which must not send anybody anywhere."""
    file = json.dumps({"queues": [QUEUE]}, indent=1).replace("\n", "\r\n").encode(encoding)
    answer = api("POST", path, form(("redirect", b"//elsewhere"), ("file", file), ("empty", b"")), **FORM)
    assert (answer.status, api("GET", "queues/%2F/jobs").status) == (204, 200)


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (form(("other", b"{}")), "the form must have one field 'file', and has 0"),
        (form(("file", b"{}"), ("file", b"{}")), "the form must have one field 'file', and has 2"),
        (form(("file", b"{}"))[:-12], "the form is cut short"),
        (form(("n" * 9000, b""), ("file", b"{}")), "a field has too long headers"),
        (form(*[("n", b"")] * PARTS_MAX, ("file", b"{}")), "the form has more than 16 fields"),
    ],
    ids=range(5),
)
def test_a_damaged_form_is_refused(api: ApiDriver, body: bytes, reason: str) -> None:
    answer = api("POST", "definitions", body, **FORM)
    assert answer.status == 400
    assert reason in answer.json["reason"]


@pytest.mark.parametrize(
    "headers", [{"Origin": "http://evil.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}]
)
def test_a_form_of_another_site_is_refused(api: ApiDriver, headers: dict[str, str]) -> None:
    """A browser adds the password that it remembers to such a form."""
    body = form(("file", json.dumps({"queues": [QUEUE]}).encode()))
    assert api("POST", "definitions", body, **FORM, **headers).status == 401
    assert api("GET", "queues/%2F/jobs").status == 404


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ('{"größe": 1}'.encode("cp1252"), "the file is not a text in UTF-8 (line 1)"),
        (b'{\n"a" 1}', "the file is not JSON: Expecting ':' delimiter: line 2"),
        (b"", "the file is empty"),
    ],
)
def test_a_file_that_is_no_json_gets_its_cause(api: ApiDriver, body: bytes, cause: str) -> None:
    """Beside RabbitMQ's reason."""
    answer = api("POST", "definitions", body).json
    assert answer["reason"] == "failed_to_parse_json"
    assert answer["fields"]["file"].startswith(cause)
