"""The commands that use a node's API: what each sends, what it prints, and how it reports errors.

The other side is a small HTTP server that gives the answers of RabbitMQ's management.
"""

import io
import json
from pathlib import Path

import pytest

from node.cli import api_client
from node.cli.api_client import ApiClient
from node.cli.http_client import RequestError, Target
from node.cli.main import main
from node.cli.output import table, without_passwords
from node.cli.passwords import read_password
from node.cli.rabbitmq_tools.api import Api
from tests.cli.http_peer import NOT_FOUND, Peer, peer

__all__ = ["peer"]

pytestmark = pytest.mark.usefixtures("one_parser")


def test_default_user_logs_in_within_the_container_of_a_node(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """There the settings are variables. Another machine does not learn the password."""
    monkeypatch.delenv("WARREN_URL", raising=False)
    monkeypatch.setenv("WARREN_DEFAULT_USER", "shop")
    monkeypatch.setenv("WARREN_DEFAULT_PASSWORD", "a@b")
    assert ApiClient(None).target == Target("http://127.0.0.1:15672", "shop", "a@b")
    assert ApiClient("http://elsewhere:15672").target == Target("http://elsewhere:15672", "guest", "guest")
    (tmp_path / "password").write_text("c\n")
    monkeypatch.setenv("WARREN_DEFAULT_PASSWORD_FILE", str(tmp_path / "password"))
    assert ApiClient(None).target.password == "c"
    monkeypatch.setenv("WARREN_DEFAULT_PASSWORD_FILE", "")  # a node starts with that, too
    assert ApiClient(None).target.password == "a@b"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (
            "queues declare a/b --argument x-max-length=5 --argument x-overflow=reject-publish",
            (
                'PUT /api/queues/%2F/a%2Fb {"durable": true, "auto_delete": false, '
                '"arguments": {"x-max-length": 5, "x-overflow": "reject-publish"}}'
            ),
        ),
        (
            "queues delete orders --vhost shop --if-empty",
            "DELETE /api/queues/shop/orders?if-empty=true&count=true",
        ),
        ("purge orders", "DELETE /api/queues/%2F/orders/contents?count=true"),
        ("queues purge orders", "DELETE /api/queues/%2F/orders/contents?count=true"),
        ("queues pause orders", "PUT /api/queues/%2F/orders/pause"),
        ("queues resume orders", "DELETE /api/queues/%2F/orders/pause"),
        (
            "exchanges declare shop --type topic",
            (
                'PUT /api/exchanges/%2F/shop {"type": "topic", "durable": true, "auto_delete": false, '
                '"internal": false, "arguments": {}}'
            ),
        ),
        (
            "bindings add shop orders --key a.*",
            'POST /api/bindings/%2F/e/shop/q/orders {"routing_key": "a.*", "arguments": {}}',
        ),
        ("vhosts add shop", "PUT /api/vhosts/shop {}"),
        ("vhosts protect shop", "POST /api/vhosts/shop/deletion/protection {}"),
        ("vhosts unprotect shop", "DELETE /api/vhosts/shop/deletion/protection"),
        (
            "permissions set anna --read .*",
            'PUT /api/permissions/%2F/anna {"configure": "", "write": "", "read": ".*"}',
        ),
        (
            "policies set short ^t message-ttl=60000 --apply-to queues --operator",
            (
                'PUT /api/operator-policies/%2F/short?effects=true {"pattern": "^t", '
                '"definition": {"message-ttl": 60000}, "apply-to": "queues", "priority": 0}'
            ),
        ),
        ("limits set max-queues=9 --vhost shop", 'PUT /api/vhost-limits/shop/max-queues {"value": 9}'),
        ("connections close 1:2->3:4", "DELETE /api/connections/1%3A2-%3E3%3A4"),
    ],
)
def test_command_sends_its_request(peer: type[Peer], line: str, expected: str) -> None:
    peer.responses = [(204, "")]
    assert (main(line.split()), peer.requests) == (0, [expected])


HASH = {"password_hash": "c2FsdA==", "hashing_algorithm": "argon2id"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("--password new", {"password": "new", "tags": ["administrator"]}),
        ("--tag monitoring", {**HASH, "tags": ["monitoring"]}),
        ("--tag monitoring --password new", {"password": "new", "tags": ["monitoring"]}),
        ("--tag=", {**HASH, "tags": []}),
    ],
)
def test_change_of_a_user_keeps_what_is_not_named(
    peer: type[Peer], line: str, expected: dict[str, object]
) -> None:
    """The API takes all of a user at once. Whoever changes a password stays an administrator."""
    peer.responses = [(200, json.dumps({"name": "bob", "tags": ["administrator"], **HASH})), (204, "")]
    assert main(["users", "change", "bob", "--yes", *line.split()]) == 0
    assert peer.requests[1] == f"PUT /api/users/bob {json.dumps(expected)}"


@pytest.mark.parametrize("line", ["users change anna --tag monitoring", "users delete anna"])
def test_own_rights_go_only_after_a_yes(peer: type[Peer], monkeypatch: pytest.MonkeyPatch, line: str) -> None:
    """Also on a broker without a dry run, which cannot tell whether another administrator is left."""
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"")))
    user = (200, json.dumps({"name": "anna", "tags": ["administrator"], **HASH}))
    peer.responses = [user, NOT_FOUND] if "change" in line else [NOT_FOUND]
    assert main(line.split()) == 1
    assert "/api/dry-run/users/anna" in peer.requests[-1]


def test_status_queries_the_node_that_the_variable_names(peer: type[Peer]) -> None:
    """Like all other commands: else it would show another cluster than they do."""
    peer.responses = [(404, "")]
    assert (main(["status"]), peer.requests) == (1, ["GET /status"])


def test_columns_count_also_for_lists_that_the_command_puts_together(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    peer.responses = [(200, '[{"user": "anna", "value": {"max-channels": 5}}]'), (200, "[]"), (200, "[]")]
    assert main(["limits", "--columns", "name,value.max-channels"]) == 0
    assert capsys.readouterr().out == "NAME  VALUE.MAX-CHANNELS\nanna  5\n"
    assert main(["logs", "--json", "--columns", "area"]) == 0
    assert {key for area in json.loads(capsys.readouterr().out) for key in area} == {"area"}


def test_wait_for_a_replay_outlasts_a_restart_of_the_node(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api_client, "POLL_S", 0)
    done = (200, '{"messages": 0, "replay": null}')
    peer.responses = [*[(503, '{"reason": "starting"}')] * 25, done, done]
    assert main(["replay", "orders", "--wait"]) == 0
    assert capsys.readouterr() == ("0 messages retained\n", "warren: starting; trying again for 60 s\n")


def test_tools_of_rabbitmq_send_a_column_that_is_not_utf8(peer: type[Peer]) -> None:
    peer.responses = [(200, "[]")]
    assert Api(ApiClient(None).target).call("GET", "queues", columns="name,\udcff") == []
    assert peer.requests == ["GET /api/queues?columns=name,%FF"]


def test_option_stands_before_or_behind_the_last_word(peer: type[Peer]) -> None:
    peer.responses = [(200, "[]"), (200, "[]")]
    assert main(["queues", "--vhost", "shop", "list", "--json"]) == 0
    assert main(["queues", "list", "--vhost", "shop", "--json"]) == 0
    assert peer.requests == ["GET /api/queues/shop"] * 2


def test_browse_goes_on_until_it_has_enough(peer: type[Peer], capsys: pytest.CaptureFixture[str]) -> None:
    """A search may end before it has found anything: the API returns a cursor."""
    message = {"id": "5-1-0", "state": "ready", "age_ms": 180_000, "payload": "two\ncups"}
    pages = [([], "2.1"), ([message], "2.9"), ([message], None)]
    peer.responses = [
        (200, json.dumps({"messages": found, "next": place, "unreadable": 0})) for found, place in pages
    ]
    assert main(["browse", "orders", "--count", "2", "--header", "a=b", "--newer", "9"]) == 0
    requests = "GET /api/queues/%2F/orders/messages?header=a%3Db&age_s_max=9&truncate=60&order=complete"
    assert peer.requests == [
        f"{requests}&count=2&from=",
        f"{requests}&count=2&from=2.1",
        f"{requests}&count=1&from=2.9",
    ]
    lines = capsys.readouterr().out.splitlines()
    assert lines[1].split() == ["5-1-0", "ready", "3", "min", "-", "-", "-", "two\\ncups"]


def test_messages_are_moved_until_none_is_left(peer: type[Peer], capsys: pytest.CaptureFixture[str]) -> None:
    """One request changes a bounded number of them."""
    peer.responses = [
        (200, json.dumps({"moved": moved, "unreadable": 0, "next": place}))
        for moved, place in ((5, "2.1"), (1, None))
    ]
    assert main(["move", "dead", "--to", "orders", "--key", "a"]) == 0
    assert peer.requests == [
        'POST /api/queues/%2F/dead/messages/move {"to": "orders", "routing_key": "a", "limit": 10000}',
        'POST /api/queues/%2F/dead/messages/move {"to": "orders", "routing_key": "a", "limit": 10000, "from": "2.1"}',
    ]
    assert capsys.readouterr().out == "6 messages moved from dead to orders\n"


def test_move_tells_why_messages_stay(peer: type[Peer], capsys: pytest.CaptureFixture[str]) -> None:
    answer = {"moved": 2, "duplicates": 7, "no_room": 90, "pending": 1, "unreadable": 0, "next": None}
    peer.responses = [(200, json.dumps(answer))]
    assert main(["move", "dead", "--to", "jobs", "--all", "--count", "10"]) == 1
    out, err = capsys.readouterr()
    assert out == "2 messages moved from dead to jobs\n"
    for reason in (
        "7 without room in jobs",
        "7 with an x-deduplication-header",
        "1 message still on the way",
    ):
        assert reason in err


@pytest.mark.parametrize(
    "line",
    ["remove orders", "move orders --to tests", "redrive dead", "reschedule orders --in 0s --state delayed"],
)
def test_nothing_happens_to_messages_that_nobody_has_named(peer: type[Peer], line: str) -> None:
    assert (main(line.split()), peer.requests) == (1, [])


def test_property_with_a_slip_is_not_ignored(peer: type[Peer], capsys: pytest.CaptureFixture[str]) -> None:
    assert (main(["publish", "orders", "cups", "--property", "priorty=5"]), peer.requests) == (1, [])
    assert capsys.readouterr().err.startswith("warren: there is no property 'priorty', only content_type, ")


def test_binding_is_deleted_by_its_key_and_arguments(peer: type[Peer]) -> None:
    """The path of a binding has a hash in it that only the node can make."""
    bindings = [
        {"routing_key": "a", "arguments": {"x": 1}, "properties_key": "a~HASH"},
        {"routing_key": "a", "arguments": {}, "properties_key": "a"},
    ]
    peer.responses = [(200, json.dumps(bindings)), (204, "")]
    assert main(["bindings", "delete", "shop", "orders", "--key", "a"]) == 0
    assert peer.requests[1] == "DELETE /api/bindings/%2F/e/shop/q/orders/a"


@pytest.mark.parametrize(
    ("line", "answer", "expected"),
    [
        (
            "queues show orders",
            NOT_FOUND,
            "there is no queue 'orders' in the virtual host '/'",
        ),
        ("users delete bob --yes", NOT_FOUND, "there is no user 'bob'"),
        ("queues --vhost shop", NOT_FOUND, "there is no virtual host 'shop'"),
        ("limits set max-channels=5 --user bob", NOT_FOUND, "there is no user 'bob'"),
        (
            "queues declare q --vhost shop",
            (404, '{"error":"not_found","reason":"vhost_not_found"}'),
            "there is no such virtual host: see warren vhosts",
        ),
        (
            "policies set p a max-lengths=1",
            (400, '{"reason":"Validation failed\\n\\n...\\n","fields":{"max-lengths":"no such setting"}}'),
            "max-lengths: no such setting",
        ),
        (
            "users",
            (401, '{"error":"not_authorised","reason":"Not administrator user"}'),
            "the user 'anna' may not do this: Not administrator user",
        ),
        (
            "users",
            (401, '{"error":"not_authorized","reason":"Login failed"}'),
            (
                "WHERE refuses the password of 'anna': "
                "give your credentials with --url or WARREN_URL, http://user:password@host:port"
            ),
        ),
        (
            "policies",
            (404, "404: Not Found"),
            "the node at WHERE cannot do this: it has no GET /api/policies",
        ),
        ("queues", (200, "<html>"), "WHERE gave no JSON for GET /api/queues: does Warren answer there?"),
        (
            "queues declare q",
            (400, '{"error":"bad_request","reason":"bad\\u001b[2J"}'),
            "bad\\x1b[2J",
        ),
        (
            "publish order cups",
            (200, '{"routed":false}'),
            "there is no queue 'order' for the message: make it with warren queues declare",
        ),
    ],
)
def test_error_is_one_line_with_a_remedy(
    peer: type[Peer],
    capsys: pytest.CaptureFixture[str],
    line: str,
    answer: tuple[int, str],
    expected: str,
) -> None:
    peer.responses = [answer]
    assert main(line.split()) == 1
    # The port is another one each time.
    error = capsys.readouterr().err
    port = error.partition("127.0.0.1:")[2].partition(" ")[0]
    assert error.replace(f"http://127.0.0.1:{port}", "WHERE") == f"warren: {expected}\n"


def test_dry_run_shows_what_an_import_would_change(
    peer: type[Peer], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Hashes of passwords are not shown."""
    file = tmp_path / "d.json"
    file.write_text("{}")
    user = {"name": "anna", "password_hash": "x", "tags": []}
    queue = {"kind": "queue", "vhost": "/", "name": "jobs"}
    plan = {
        "changes": [
            {"action": "add", **queue, "before": None, "after": {"name": "jobs"}},
            {
                "action": "change", "kind": "user", "name": "anna",
                "before": user, "after": user | {"password_hash": "y", "tags": ["monitoring"]},
            },
        ],
        "left_out": [{**queue, "name": "s", "reason": "unsupported queue type 'jms'"}],
    }  # fmt: skip
    peer.responses = [(200, '{"product_name": "Warren"}'), (200, json.dumps(plan))]
    assert main(["definitions", "import", str(file), "--dry-run"]) == 0
    assert peer.requests[1] == "POST /api/definitions?dry_run=true {}"
    assert capsys.readouterr().out.splitlines() == [
        "ACTION     KIND   VHOST  NAME  WHAT",
        "add        queue  /      jobs  -",
        "change     user   -      anna  password, tags: - -> monitoring",
        "leave out  queue  /      s     unsupported queue type 'jms'",
    ]


def test_dry_run_does_not_import_into_rabbitmq(peer: type[Peer], tmp_path: Path) -> None:
    """RabbitMQ ignores dry_run, and would import."""
    file = tmp_path / "d.json"
    file.write_text("{}")
    peer.responses = [(200, '{"product_name": "RabbitMQ"}')]
    assert main(["definitions", "import", str(file), "--dry-run"]) == 1
    assert peer.requests == ["GET /api/overview"]


def test_names_cannot_steer_the_terminal() -> None:
    lines = table(["NAME", "N"], [["a\x1b[2J", "1"], ["주문", "2"]]).split("\n")
    assert lines == ["NAME      N", "a\\x1b[2J  1", "주문      2"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_piped_password_is_the_same_with_a_byte_order_mark(
    monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    """PowerShell writes a byte order mark into a pipe."""
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("größe\r\n\r\n".encode(encoding))))
    assert read_password("anna") == "größe"


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "cp1252"])
def test_a_piped_password_in_another_encoding_is_refused(
    monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("5 €\r\n".encode(encoding))))
    with pytest.raises(RequestError, match=r"standard input.*save it as UTF-8"):
        read_password("anna")


def test_default_user_may_come_from_the_variables_of_rabbitmq(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in a compose file that was written for its image."""
    monkeypatch.delenv("WARREN_URL", raising=False)
    monkeypatch.setenv("RABBITMQ_DEFAULT_USER", "shop")
    monkeypatch.setenv("RABBITMQ_DEFAULT_PASS", "cups")
    assert ApiClient(None).target[1:3] == ("shop", "cups")


def test_password_may_come_from_the_file_that_rabbitmq_names(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.delenv("WARREN_URL", raising=False)
    (tmp_path / "password").write_text("cups\n")
    monkeypatch.setenv("RABBITMQ_DEFAULT_PASS_FILE", str(tmp_path / "password"))
    assert ApiClient(None).target.password == "cups"


@pytest.mark.parametrize(
    ("typed", "echoed"),
    [
        ('["amqp://h:1", "amqp://u:p@h"]', '["amqp://h:1", "amqp://u:***@h"]'),
        (r'"amqp:\/\/u:p/@ \"q@h"', '"amqp://u:***@h"'),
        ("amqps://h?password=p&verify=verify_peer", "amqps://h?password=***&verify=verify_peer"),
    ],
)
def test_echo_of_a_uri_has_no_password(typed: str, echoed: str) -> None:
    assert without_passwords(typed) == echoed


@pytest.mark.parametrize(
    ("line", "sent", "printed"),
    [
        ("streams set-offset s a/b --offset 0", 'readers/a%2Fb {"offset": 0}', "goes on at offset 4"),
        ("streams set-offset s a --since 1970-01-01T00:01Z", '{"since_ms": 60000}', "goes on at offset 4"),
        (
            "streams truncate s --before-offset next",
            'truncate {"before_offset": "next"}',
            "1 message deleted",
        ),
        (
            "streams forget-offsets s --before 1970-01-01T00:01Z",
            "stored-offsets/%2F/s?before_ms=60000",
            "2 stored",
        ),
        (
            "streams forget-publishers --all --before now",
            "api/publisher-names?before_ms=",
            "2 names forgotten",
        ),
        ("queues forget-ids --all --vhost v", "api/dedup-ids/v", "2 ids forgotten"),
        ("browse s --offset 0", "messages?offset=0&", "no messages"),
    ],
)
def test_place_in_a_stream_reaches_the_node(
    peer: type[Peer], capsys: pytest.CaptureFixture[str], line: str, sent: str, printed: str
) -> None:
    peer.responses = [
        (200, '{"offset": 4, "deleted": 1, "forgotten": 2, "messages": [], "next": null, "unreadable": 0}')
    ]
    assert main(line.split()) == 0
    assert sent in peer.requests[0]
    assert printed in capsys.readouterr().out


def test_busy_keys_are_listed_with_and_without_a_holder(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    keys = [
        {"key": "a\x1b", "since_ms": 1, "holder": {"consumer_tag": "worker"}},
        {"key": None, "since_ms": 2},
    ]
    peer.responses = [(200, json.dumps(keys))]
    assert main(["queues", "keys", "jobs", "--count", "2"]) == 0
    assert "jobs/keys?count=2" in peer.requests[0]
    _, held, _ = capsys.readouterr().out.splitlines()
    assert "worker" in held
    assert held.isprintable()


def test_queues_of_rabbitmq_are_not_listed_as_streams(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    peer.responses = [(200, '[{"name": "orders", "type": "classic"}]')]
    assert main(["streams", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == []


def test_list_of_links_names_those_whose_creator_is_unchecked(
    peer: type[Peer], capsys: pytest.CaptureFixture[str]
) -> None:
    row: dict[str, object] = {"component": "shovel", "state": "running", "reason": "", "last_error": ""}
    row |= dict.fromkeys(("lag", "backlog", "stalled_s"), 0)
    marks = {"token": {"unchecked_creator": True}, "stored": {"unchecked_creator": False}, "old": {}}
    links = [row | {"name": name, "parameter": name} | mark for name, mark in marks.items()]
    peer.responses = [(200, json.dumps(links))]
    assert main(["links"]) == 0
    assert capsys.readouterr().err.endswith("set them again as a stored user: token\n")
