"""The decisions of `warren migrate`, its ledger and its options. integration/migration/ runs the command."""

import re
from itertools import cycle
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import pytest

from node.broker.metadata.policies.parameter import encode_json_value
from node.cli.api_client import ApiClient
from node.cli.http_client import NotFound, Unavailable
from node.cli.main import main
from node.cli.migrate.brokers import Broker, Probes, read_queue
from node.cli.migrate.decisions import (
    BACKLOG_MESSAGES_MIN,
    IDLE_SHOVELS_MAX,
    PARALLEL_BACKLOGS_MAX,
    Client,
    Delayed,
    Queue,
    QueueName,
    QuietPeriod,
    Shovel,
    SkipForcePatterns,
    Survey,
    compensating_arguments,
    decide,
    is_drained,
    without_own_connections,
)
from node.cli.migrate.definitions import differences, entities_to_import, index_definitions, portable_entities
from node.cli.migrate.delays import DelayCounter
from node.cli.migrate.inspection import inspect_brokers
from node.cli.migrate.ledger import PAGE_FACTS_MAX, Ledger
from node.cli.migrate.policies import Policies, narrow_apply_to
from node.cli.migrate.reading import field_loss_notes, source_uri
from node.cli.migrate.report import Report
from node.cli.migrate.shovels import shovel_definition, shovel_name
from node.cli.migrate.streams import missing_message_notes, with_progress
from node.links.uri import Uri, parse_uri
from node.protocols.amqp091.wire.methods import QueueDeclareOk

Q = QueueName("/", "orders")
DELAY = {"message-ttl": 5, "dead-letter-exchange": ""}
TEN = {"max-length": 10}
BYTES = {"max-length-bytes": 9}
REFUSING = TEN | {"overflow": "reject-publish"}
DIVERTING = TEN | {"overflow": "reject-publish-dlx"}
QUORUM = {"x-queue-type": "quorum"}
CLIENT = Client("/", "anna", "host", "AMQP 0-9-1", "")


def decision(old: Queue, new: Queue | None, shovel: Shovel | None = None, **patterns: str) -> str:
    survey = Survey({Q: old}, {Q: new} if new else {}, {Q: shovel} if shovel else {})
    return ": ".join(
        decide(survey, SkipForcePatterns(**{key: [re.compile(each)] for key, each in patterns.items()}))[Q]
    )


def listed(major: int | None, *policies: dict[str, Any], **row: Any) -> Queue:
    """Of RabbitMQ in this version, or of Warren."""
    return read_queue(
        {"vhost": "/", "name": "orders", "messages": 0, **row},
        major,
        lambda: Policies(index_definitions({"policies": policies}), major and (major, 13)),
    )


def policy(name: str, definition: dict[str, Any], apply_to: str = "all", priority: int = 0) -> dict[str, Any]:
    fields = {"pattern": "^ord", "apply-to": apply_to, "priority": priority, "definition": definition}
    return {"vhost": "/", "name": name, **fields}


@pytest.mark.parametrize(
    ("old", "new", "shovel", "expected"),
    [
        (Queue(ready=1), Queue(), None, "moves"),
        (Queue(consumers=1), Queue(consumers=1), None, "waits: it has consumers"),
        (Queue(consumers=1), Queue(), Shovel(), "moves"),
        (Queue(consumers=2), Queue(), Shovel(), "waits: it has consumers"),
        (Queue(consumers=1), Queue(), Shovel("paused"), "waits: it has consumers"),
        (Queue(consumers=1), Queue(), Shovel("stopping"), "waits: it has consumers"),
        (Queue(), Queue(), Shovel("paused"), "moves"),
        (Queue(), Queue(), Shovel("paused", is_held=True), "waits: you have paused"),
        (Queue(), None, None, "waits: the new broker lacks"),
        (Queue(), Queue(obstacle="auto-delete"), None, "waits: on the new broker it is auto-delete"),
        (Queue(is_down=True), Queue(), None, "waits: it is down"),
        (Queue(), Queue(is_down=True), None, "waits: it is down"),
        (Queue(), Queue(is_down=True), Shovel(), "moves"),
        (Queue(DELAY), Queue(DELAY), None, "waits: a delay queue"),
        (Queue(DELAY), Queue(DELAY, consumers=1), None, "moves"),
        (Queue({"expires": 9}), Queue({"expires": 9}), Shovel(), "waits: it would expire"),
        (Queue({"expires": 9}), Queue({"expires": 9}, consumers=1), None, "moves"),
        (Queue(TEN, ready=6), Queue(TEN, ready=4), None, "moves"),
        (Queue(TEN, ready=7), Queue(TEN, ready=4, consumers=1), None, "waits: it would pass max-length 10"),
        (Queue(ready=11), Queue(TEN, live=frozenset(TEN)), None, "waits: it would pass max-length 10"),
        (Queue(REFUSING, ready=11), Queue(REFUSING, consumers=1), None, "moves"),
        (Queue(DIVERTING, ready=11), Queue(DIVERTING, consumers=1), None, "waits"),
        (Queue(BYTES, ready=1, size_bytes=6), Queue(BYTES, size_bytes=4), None, "waits"),
        (Queue(BYTES, ready=1, size_bytes=6), Queue(BYTES, ready=1, size_bytes=None), None, "waits"),
        (Queue(is_stream=True), Queue(), None, "waits: on the new broker it is no stream"),
        (Queue(ready=11, is_stream=True), Queue(TEN | DELAY, is_stream=True), None, "moves"),
        (Queue(), Queue({"message-ttl": 5}), None, "differs: message-ttl is none on the old broker and 5 on"),
        (Queue(DELAY), Queue(consumers=1), Shovel(), "differs: message-ttl is 5"),
        (Queue(consumers=1), Queue(TEN), None, "differs: max-length"),
        (Queue(REFUSING), Queue(TEN), None, "differs: overflow"),
        (
            Queue({"overflow": "reject-publish", "queue-mode": "lazy"}),
            Queue({"max-age": "1s"}),
            None,
            "moves",
        ),
        (Queue(is_stream=True), Queue({"max-age": "1s"}, is_stream=True), None, "differs: max-age"),
        (Queue({"max-age": "60s"}, is_stream=True), Queue({"max-age": "1m"}, is_stream=True), None, "moves"),
    ],
)
def test_queue_moves_only_when_that_is_safe(
    old: Queue, new: Queue | None, shovel: Shovel | None, expected: str
) -> None:
    assert decision(old, new, shovel).startswith(expected)


@pytest.mark.parametrize(
    "row",
    [
        {"exclusive": True},
        {"auto_delete": True},
        {"name": "mqtt-subscription-lampqos1"},
        {"arguments": {"x-internal-purpose": "federation"}},
    ],
)
def test_some_queues_stay_even_if_forced(row: dict[str, Any]) -> None:
    assert decision(listed(4, **row), Queue(), force="").startswith("stays")


@pytest.mark.parametrize(
    ("count", "end", "offset", "is_done"),
    [
        pytest.param(303, 302, 302, True, id="stored offsets at its end"),
        pytest.param(0, 5, 0, False, id="an old count of 0"),
        pytest.param(5, 9, 5, False, id="an old count"),
        pytest.param(0, None, 0, True, id="empty"),
        pytest.param(11, None, 1, False, id="a compressed end"),
        pytest.param(2, 2, 9, False, id="replaced"),
    ],
)
def test_stream_is_copied_when_its_shovel_is_at_its_end(
    count: int, end: int | None, offset: int, is_done: bool
) -> None:
    stream = Queue(ready=count, consumers=3, is_stream=True)
    survey = Survey({Q: with_progress(stream, end=end, offset=offset, is_forced=False)}, {Q: stream})
    decisions = decide(survey, SkipForcePatterns())
    assert (decisions[Q].verdict, is_drained(survey, decisions)) == ("moves", is_done)


def test_offsets_without_a_message_are_reported() -> None:
    (line,) = missing_message_notes(
        Survey({Q: Queue(length=12)}, {}, {Q: Shovel(forwarded=2)}), lambda _: True
    )
    assert "at least 10 of its offsets" in line


def test_patterns_skip_and_force() -> None:
    assert decision(Queue(), Queue(), skip="^ord") == "stays: skipped"
    assert decision(Queue(DELAY), Queue(), force="ders", skip="^ders") == "moves: "
    assert decision(Queue(consumers=1), Queue(), force="").startswith("waits")


def test_lower_limit_counts_and_otherwise_the_argument() -> None:
    arguments, definition = (
        {"x-max-length": 9, "x-overflow": "drop-head"},
        {"max-length": 5, "overflow": "reject-publish"},
    )
    queue = listed(4, arguments=arguments, effective_policy_definition=definition)
    assert queue.settings == {"max-length": 5, "overflow": "drop-head"}


LACKED = [
    "ha-mode",
    "queue-mode",
    "delivery-limit",
    "dead-letter-strategy",
    "max-age",
    "queue-leader-locator",
]


@pytest.mark.parametrize("release", [(3, 9), (3, 13), (4, 2)])
@pytest.mark.parametrize("key", LACKED)
@pytest.mark.parametrize("apply_to", ["all", "queues", "classic_queues", "quorum_queues", "streams"])
def test_narrowed_policies_reach_the_queues_that_they_reach_on_rabbitmq(
    release: tuple[int, int], key: str, apply_to: str
) -> None:
    """Where RabbitMQ skips the first policy, the second counts."""
    first = policy("first", {key: "x", "max-length-bytes": 1}, apply_to, priority=1)
    operator = {"vhost": "/", "component": "operator_policy", "name": "cap"}
    old = index_definitions(
        {
            "policies": [first, policy("second", {"max-length-bytes": 2, "alternate-exchange": "a"})],
            "parameters": [operator | {"value": policy("", {"delivery-limit": 3, "expires": 4}, "queues")}],
        }
    )
    new, _ = narrow_apply_to(old, release)
    for kind in ("classic", "quorum", "stream"):
        expected = Policies(old, release).definition(*Q, kind)
        assert Policies(new, None).definition(*Q, kind) == expected, kind
    reaches_exchanges = [each.get("apply-to") in ("all", "exchanges") for each in new.values()]
    assert sum(reaches_exchanges) == 1 + (apply_to == "all")


def test_policy_that_rabbitmq_skips_is_narrowed_with_a_note() -> None:
    old = [
        policy("ha", {"ha-mode": "all", "message-ttl": 1}),
        policy("void", {"ha-mode": "all"}, "quorum_queues"),
    ]
    new, notes = narrow_apply_to(index_definitions({"policies": old}), (3, 13))
    assert list(new.values()) == [old[0] | {"apply-to": "classic_queues"}]
    assert "skips it for quorum_queues (ha-mode)" in notes[0] and notes[1].endswith("is left out")


def test_policy_is_worked_out_until_rabbitmq_names_it() -> None:
    lazy, short = policy("lazy", {"queue-mode": "lazy", "message-ttl": 1}), policy("short", TEN)
    assert listed(3, lazy, type="classic").settings["message-ttl"] == 1
    assert listed(3, lazy, short, type="quorum").settings == TEN
    assert listed(3, lazy, effective_policy_definition=[]).settings == {}
    for unclear in (listed(3, lazy, short), listed(3, lazy | {"pattern": r"(o)\1"})):
        assert decision(unclear, Queue()).startswith("differs: RabbitMQ has not said")


@pytest.mark.parametrize(
    ("major", "arguments", "definition", "expected"),
    [
        (4, QUORUM, {}, {"delivery-limit": 20}),
        (3, QUORUM, {}, {}),
        (4, {}, {}, {}),
        (4, QUORUM, {"delivery-limit": -1}, {}),
        (4, QUORUM | {"x-delivery-limit": 50}, {}, {}),
        (3, QUORUM | {"x-overflow": "drop-head"}, REFUSING, {"overflow": "reject-publish"}),
        (3, QUORUM, TEN | {"overflow": "reject-publish-dlx"}, {"overflow": "drop-head"}),
    ],
)
def test_rabbitmqs_own_rules_become_live_arguments(
    major: int, arguments: Any, definition: Any, expected: Any
) -> None:
    old, new = [
        listed(each, arguments=arguments, effective_policy_definition=definition) for each in (major, None)
    ]
    assert compensating_arguments(old, new) == expected
    assert decision(old, new).startswith("differs" if expected else "moves")
    assert decision(old, Queue({**new.settings, **expected})).startswith("moves")


def of_rabbitmq(version: str, arguments: Any, definition: Any) -> Queue:
    """A quorum queue, as the command reads it from RabbitMQ's API."""
    row = {"vhost": "/", "name": "orders", "arguments": QUORUM | arguments}
    answers = {
        "overview": {"rabbitmq_version": version},
        "whoami": {"name": "admin", "tags": ["administrator"]},
        "queues": [row | {"effective_policy_definition": definition}],
    }
    return Broker(SimpleNamespace(get=lambda path, **_: answers[path]), None).queues()[Q]


@pytest.mark.parametrize("version", ["4.3.0", "4.3.0-rc.1", "4.4.1", "4.10.0", "5.0.0"])
def test_default_limit_that_spares_nacks_is_carried_over_with_its_rule(version: str) -> None:
    old, new = of_rabbitmq(version, {}, {}), listed(None, arguments=QUORUM)
    changes = compensating_arguments(old, new)
    assert changes.items() >= {"delivery-limit": 20, "unlimited-returns": True}.items()
    assert decision(old, Queue(changes)) == "moves: "
    assert "unlimited-returns" not in compensating_arguments(of_rabbitmq("4.2.5", {}, {}), new)
    assert "unlimited-returns" not in decision(new, old), "the way back loses nothing by it"
    notes = inspect_brokers(Survey({Q: old}, {Q: new}), {}, old_nodes=[], new_nodes=[])
    assert any("unlimited-returns=true" in note for note in notes)


def test_queue_that_would_count_nacks_does_not_move() -> None:
    old = of_rabbitmq("4.3.1", {"x-delivery-limit": 5}, {})
    new = Queue({**old.settings, "unlimited-returns": False})
    assert not compensating_arguments(old, new) and decision(old, new).startswith(
        "differs: unlimited-returns"
    )


def test_retry_type_of_a_policy_wins_only_on_rabbitmq() -> None:
    old = of_rabbitmq("4.3.1", {"x-delayed-retry-type": "all"}, {"delayed-retry-type": "failed"})
    new = Queue({**old.settings, "delayed-retry-type": "all"})
    assert not compensating_arguments(old, new) and decision(old, new).startswith(
        "differs: delayed-retry-type"
    )


def test_adjustment_replaces_no_choice_of_the_operator() -> None:
    old = listed(4, arguments=QUORUM)
    for source, verdict in (("policy", "differs"), ("change", "moves")):
        new = listed(None, settings={"delivery-limit": {"value": -1, "source": source}})
        assert not compensating_arguments(old, new) and decision(old, new).startswith(verdict)


@pytest.mark.parametrize(
    ("row", "is_used"),
    [
        ({"messages_ready_high": 1}, True),
        ({"messages_by_priority": {"4": 2, "9": 1}}, True),
        ({"messages_ready_high": 0, "messages_by_priority": {"4": 2}}, False),
    ],
)
def test_priorities_of_a_quorum_queue_must_not_get_lost(row: dict[str, Any], is_used: bool) -> None:
    old, limit = listed(4, arguments=QUORUM, **row), {"delivery-limit": 20}
    assert ("x-max-priority" in decision(old, Queue(limit))) == is_used
    assert decision(old, Queue(limit | {"max-priority": 9})) == "moves: "


@pytest.mark.parametrize("row", [{}, {"message_bytes": 0, "messages_ready": 0}])
def test_size_without_present_statistics_is_not_zero(monkeypatch: pytest.MonkeyPatch, row: Any) -> None:
    class Counts:
        def count(self, _: list[str]) -> list[QueueDeclareOk]:
            return [QueueDeclareOk("orders", 10, 0)]

    monkeypatch.setattr(Probes, "of", lambda *_: Counts())
    old = listed(4, effective_policy_definition=BYTES, **row)
    old = Probes(Uri("amqp", "", 0)).recount({Q: old}, [Q])[Q]
    assert decision(old, Queue(BYTES, ready=6, size_bytes=6)).startswith("waits: its size is not known")
    assert decision(old, Queue(BYTES)) == "moves: "  # its own limit bounds it


KEEPING = QUORUM | {"x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"}


@pytest.mark.parametrize(
    ("row", "answer", "expected"),
    [
        pytest.param({"arguments": QUORUM, "messages": 9, "messages_ready": 9}, (0, 0), 9, id="silent"),
        pytest.param({"arguments": QUORUM, "messages": 9, "messages_ready": 9}, (0, 1), 0, id="answering"),
        pytest.param({"messages": 9, "messages_ready": 9}, (0, 0), 0, id="classic, with old statistics"),
        pytest.param({"arguments": KEEPING, "messages": 7}, (0, 1), 7, id="waiting dead letters"),
        pytest.param({"arguments": KEEPING, "messages": None}, (0, 1), None, id="those without totals"),
        pytest.param({"messages": None}, (2, 0), 2, id="classic, without totals"),
    ],
)
def test_passive_declaration_counts_only_for_what_it_knows(
    monkeypatch: pytest.MonkeyPatch, row: Any, answer: tuple[int, int], expected: int | None
) -> None:
    monkeypatch.setattr(
        Probes, "of", lambda *_: SimpleNamespace(count=lambda _: [QueueDeclareOk("", *answer)])
    )
    assert Probes(Uri("amqp", "", 0)).recount({Q: listed(4, **row)}, [Q])[Q].messages == expected


def test_quorum_queue_is_empty_only_if_its_leader_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    def has_message(name: str) -> bool:
        if name == "silent":
            raise Unavailable("timed out")
        return name == "full"

    monkeypatch.setattr(Probes, "of", lambda *_: SimpleNamespace(has_message=has_message))
    queues = {QueueName("/", name): listed(4, arguments=QUORUM) for name in ("empty", "full", "silent")}
    confirmed = Probes(Uri("amqp", "", 0)).confirm_empty(queues, queues)
    assert [each.messages for each in confirmed.values()] == [0, 1, None]


def test_report_names_what_is_not_known(capsys: pytest.CaptureFixture[str]) -> None:
    delayed = [Delayed("a", 5), Delayed("b", None, "unknown, since it is down")]
    survey = Survey({Q: Queue(held=None)}, {Q: Queue()}, delayed=delayed)
    Report().progress(survey, decide(survey, SkipForcePatterns()))
    output = capsys.readouterr().out
    assert re.search("orders +unknown .* does not say how many", output)
    assert "node b: unknown, since it is down" in output
    assert "to move unknown, in delayed exchanges at least 5" in output


@pytest.mark.parametrize(
    ("routes", "given", "expected"),
    [
        pytest.param({"lb": "a", "b": "b"}, [], [0, 50], id="by the host in its name"),
        pytest.param({"lb": "a", "mapped": "b"}, ["http://mapped:1"], [0, 50], id="by --from-node"),
        pytest.param({"lb": "a"}, [], [0, None], id="out of reach"),
        pytest.param({"lb": "a", "b": "a"}, [], [0, None], id="another node answers"),
        pytest.param({"lb": "ab"}, [], [None, None], id="behind a load balancer"),
    ],
)
def test_each_node_is_asked_for_its_delayed_messages(
    monkeypatch: pytest.MonkeyPatch, routes: dict[str, str], given: list[str], expected: list[int | None]
) -> None:
    """`routes`: the nodes that answer at a host, in turn."""
    turns = {host: cycle(nodes) for host, nodes in routes.items()}
    exchange = {"vhost": "/", "name": "later", "type": "x-delayed-message"}

    def get(api: ApiClient, path: str, **_: str) -> Any:
        if (host := urlsplit(api.target.where).hostname) not in turns:
            raise Unavailable
        node = next(turns[host])
        types = [{"name": exchange["type"]}]
        return {
            "overview": {"rabbitmq_version": "4.2.5", "node": f"rabbit@{node}", "exchange_types": types},
            "whoami": {"name": "admin", "tags": ["administrator"]},
            "nodes": [{"name": "rabbit@a"}, {"name": "rabbit@b"}],
            "exchanges": [exchange | {"messages_delayed": 50 if node == "b" else 0}],
        }[path]

    monkeypatch.setattr(ApiClient, "get", get)
    broker = Broker(ApiClient("http://admin:secret@lb:1"), None)
    assert [each.messages for each in DelayCounter(broker, given, SkipForcePatterns()).count()] == expected
    assert DelayCounter(broker, given, SkipForcePatterns([re.compile("later")])).count() == []


def test_empty_queues_get_a_bounded_number_of_shovels() -> None:
    queues = {QueueName("/", str(number)): Queue() for number in range(2 * IDLE_SHOVELS_MAX)} | {
        Q: Queue(ready=1)
    }
    moving = [
        name
        for name, each in decide(Survey(queues, queues), SkipForcePatterns()).items()
        if each.verdict == "moves"
    ]
    assert len(moving) == IDLE_SHOVELS_MAX + 1 and Q in moving


@pytest.mark.parametrize(
    ("survey", "expected"),
    [
        (Survey({Q: Queue(consumers=1)}, {}, {Q: Shovel()}), True),
        (Survey({Q: Queue(obstacle="exclusive", ready=1)}, {}), True),
        (Survey({Q: Queue(consumers=1)}, {}, {Q: Shovel("paused")}), False),
        (Survey({Q: Queue()}, {}, {Q: Shovel(pending=1)}), False),
        (Survey({Q: Queue(DELAY, ready=1)}, {}), False),
        (Survey({Q: Queue(held=1)}, {}), False),
        (Survey({Q: Queue(is_down=True)}, {}), False),
        (Survey({}, {}, clients=[CLIENT]), False),
        (Survey({Q: Queue(held=None)}, {}), False),
        (Survey({}, {}, delayed=[Delayed("a", 0), Delayed("b", 1)]), False),
        (Survey({}, {}, delayed=[Delayed("a", 0), Delayed("b", None)]), False),
        (Survey({}, {}, delayed=[Delayed("a", 0)]), True),
    ],
)
def test_end_waits_for_all_that_may_still_move(survey: Survey, expected: bool) -> None:
    assert is_drained(survey, decide(survey, SkipForcePatterns())) == expected


def test_backlogs_take_turns_unless_a_consumer_waits() -> None:
    names = [QueueName("/", str(number)) for number in range(PARALLEL_BACKLOGS_MAX + 3)]
    old = dict.fromkeys(names, Queue(ready=BACKLOG_MESSAGES_MIN)) | {Q: Queue(ready=1)}
    new = dict.fromkeys(old, Queue()) | {names[-1]: Queue(consumers=1)}
    decisions = decide(
        Survey(old, new, {names[0]: Shovel("blocked"), names[1]: Shovel()}), SkipForcePatterns()
    )
    assert [name for name, each in decisions.items() if each.verdict == "waits"] == [names[-2]]


def test_nameless_client_of_the_same_user_is_not_overlooked() -> None:
    nameless = Client("/", "admin", "", "", "")
    assert without_own_connections([nameless] * 3 + [CLIENT], "admin", ["/", "/", "shop"]) == [
        nameless,
        CLIENT,
    ]


def test_unseen_publisher_puts_off_the_end() -> None:
    quiet = QuietPeriod(10)
    counts = {0: 5, 9: 5, 10: 6, 19: 6, 20: 6}
    assert [
        at
        for at, count in counts.items()
        if quiet.is_over(Survey({}, {}, {Q: Shovel(forwarded=count)}), {}, at)
    ] == [20]


def test_inspection_names_what_does_not_move() -> None:
    survey = Survey(
        {Q: Queue(size_bytes=3 << 20)}, {}, clients=[CLIENT, CLIENT._replace(protocol="Web AMQP 1-0")]
    )
    old, new = [{"enabled_plugins": ["rabbitmq_mqtt"]}], [{"name": "n1", "disk_free": 1}, {"name": "n2"}]
    lines = inspect_brokers(survey, {}, old_nodes=old, new_nodes=new)
    for line, part in zip(
        lines, ("retained", "external login", "no Web AMQP 1-0", "disk of n1"), strict=True
    ):
        assert part in line


OLD = index_definitions(
    {
        "vhosts": [{"name": "/"}, {"name": "shop"}],
        "users": [{"name": "anna", "tags": "b,a"}, {"name": "admin", "password_hash": "old"}],
        "permissions": [{"user": "anna", "vhost": "shop"}, {"user": "admin", "vhost": "/"}],
        "queues": [{"vhost": "/", "name": "orders"}, {"vhost": "/", "name": "reply", "auto_delete": True}],
        "bindings": [
            {
                "vhost": "/",
                "source": "amq.topic",
                "destination_type": "queue",
                "destination": name,
                "routing_key": "",
            }
            for name in ("orders", "reply")
        ],
        "parameters": [{"vhost": "/", "component": "shovel", "name": "s"}],
        "global_parameters": [{"name": "cluster_name"}, {"name": "internal_cluster_id"}],
    }
)
NEW = index_definitions({"vhosts": [{"name": "/"}], "users": [{"name": "admin", "password_hash": "new"}]})
SHOP = [("vhosts", "shop"), ("users", "anna"), ("permissions", "shop", "anna")]
ORDERS = [("queues", *Q), ("bindings", "/", "amq.topic", "queue", "orders", "")]


@pytest.mark.parametrize(
    ("vhost", "is_back", "expected"),
    [
        (None, False, [*SHOP, *ORDERS, ("parameters", "/", "shovel", "s")]),
        (None, True, SHOP + ORDERS),
        ("shop", False, SHOP),
    ],
)
def test_import_adds_what_is_missing(vhost: str | None, is_back: bool, expected: list[Any]) -> None:
    assert (
        list(
            entities_to_import(
                portable_entities(OLD, vhost, is_back=is_back), NEW, lambda _: False, operator="admin"
            )
        )
        == expected
    )


def test_only_what_has_expired_is_imported_twice() -> None:
    old = portable_entities(OLD, None, is_back=False)
    assert entities_to_import(old, NEW, lambda _: True, operator="admin") == {}
    assert list(entities_to_import(old, NEW, lambda _: True, operator="admin", expiring={Q})) == ORDERS


def test_only_real_differences_are_named() -> None:
    new = NEW | {
        ("users", "anna"): {"tags": ["a", "b"]},
        ORDERS[0]: {"arguments": {"x-queue-type": "classic"}},
    }
    assert list(differences(OLD, new)) == [(("users", "admin"), ["password_hash"])]


class Parameters(dict[str, str]):
    """The API of global parameters."""

    is_failing = False

    def get(self, _: str) -> Any:
        return [{"name": name, "value": value} for name, value in self.items()]

    def put(self, _: str, name: str, body: Any) -> None:
        if self.is_failing:
            raise Unavailable
        encode_json_value(body["value"])
        self[name] = body["value"]

    def delete(self, _: str, name: str) -> None:
        if self.pop(name, None) is None:
            raise NotFound

    def ledger(self, broker: str = "rabbit") -> Ledger:
        ledger = Ledger(self, broker)
        ledger.load()
        return ledger


def test_ledger_loses_no_fact() -> None:
    api, facts = Parameters(), [(str(number),) for number in range(PAGE_FACTS_MAX + 9)]
    api.ledger().add(facts[2:])
    for ledger, fact in zip([api.ledger(), api.ledger()], facts, strict=False):
        ledger.add([fact])
    api.ledger().remove(facts[-1:])
    api.is_failing = True
    with pytest.raises(Unavailable):
        api.ledger().add([("new",)])
    ledger = api.ledger()
    assert [fact for fact in facts if fact not in ledger] == facts[-1:]
    assert facts[0] not in api.ledger("another")


def test_shovel_takes_any_name_and_password() -> None:
    uri = Uri("amqps", "::1", 1, "a/b c", "a@b", "p:/?#%+ ü", {"cacertfile": "/a b"})
    assert parse_uri(shovel_definition(QueueName("a/b c", "q"), uri, is_back=False)["src-uri"]) == uri
    names = {shovel_name("ü" * 127 + last) for last in "ab"}
    assert len(names) == 2 and all(len(name.encode()) < 240 for name in names)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("amqp://a:hunter2@rabbit", "--from: expected http://"),
        ("http://a:hunter2/x@rabbit", "%2F"),
        ("http://a:12#hunter2@rabbit", "%23"),
        ("http://a@rabbit", "WARREN_FROM_PASSWORD"),
        ("rabbit --from-amqp http://a:hunter2@rabbit", "amqp or amqps"),
        ("rabbit --from-amqp amqp://a:hunter2@rabbit/shop", "--vhost"),
    ],
)
def test_wrong_address_is_one_line_without_its_password(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, line: str, expected: str
) -> None:
    monkeypatch.delattr("node.cli.api_client.send_request")
    assert main(["migrate", "--from", *line.split()]) == 2
    error = capsys.readouterr().err
    assert expected in error and "hunter2" not in error and error.count("\n") == 1


@pytest.mark.parametrize("protocol", ["AMQP 1-0", "STOMP 1.2", "Web STOMP 1.1", "stream"])
def test_clients_of_other_protocols_can_move_and_amqp_1_0_gets_a_warning(protocol: str) -> None:
    survey = Survey({}, {}, clients=[CLIENT._replace(protocol=protocol)])
    lines = inspect_brokers(survey, {("users", CLIENT.user): {}}, old_nodes=[], new_nodes=[])
    assert [*lines, *field_loss_notes(survey, 4)] == []
    assert ["lose fields" in line for line in field_loss_notes(survey, 3)] == (
        [True] if "AMQP" in protocol else []
    )


@pytest.mark.parametrize(
    ("major", "queue", "options"),
    [
        (4, Queue({"delivery-limit": 20}), {"keep_amqp10": "true", "delivery_limit": "20"}),
        (4, Queue({"delivery-limit": 3}), {"delivery_limit": "3"}),
        (4, Queue({"message-ttl": 0}), {}),
        (4, Queue({"delayed-retry-type": "returned"}), {}),
        (4, Queue({"delayed-retry-type": "all"}), {}),
        (3, Queue(), {}),
        (3, Queue(is_stream=True), {"stream_port": "7"}),
        (None, Queue(is_stream=True), {}),
    ],
)
def test_queue_is_read_twice_only_where_that_is_safe(
    major: int | None, queue: Queue, options: object
) -> None:
    overview = {"listeners": [{"protocol": "stream", "node": "a", "port": 7}]}
    uri = source_uri(parse_uri("amqp://old"), queue, major=major, overview=overview, is_forced=False)
    assert uri.options == options
