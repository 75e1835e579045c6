"""Routes through exchanges, against a naive model, and how fast they are."""

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from node.broker.exchanges.headers import HeadersPattern
from node.broker.exchanges.topic_trie import split_words
from node.broker.metadata import changes as commands
from node.broker.metadata.vhost import ROUTE_CACHE_WEIGHT_MAX
from tests.broker.exchanges.topic_model import naive_match
from tests.broker.metadata.driver import MetadataDriver, message, queue
from tests.counting import counted
from tests.sweeps import examples


def test_default_exchange_routes_to_the_queue_of_that_name() -> None:
    """AMQP 3.1.3.1: every queue is bound to the default exchange by its name."""
    driver = MetadataDriver()
    driver.queue("q")
    assert driver.route("", "q") == ["q"]
    assert driver.route("", "p") == []
    assert driver.route("no", "q") is None


def test_route_of_several_keys_is_all_that_they_lead_to() -> None:
    """Sender-selected distribution: direct and topic exchanges look at each key, each queue comes once, by age."""
    driver = MetadataDriver()
    for name in ("a", "b", "c"):
        driver.queue(name)
    driver.exchange("t", "topic")
    driver.link("amq.direct", "t", "2")
    driver.bind("amq.direct", "c", "1")
    driver.bind("t", "a", "#")
    driver.bind("amq.headers", "b", arguments={"x-match": "any", "kind": 1})
    assert driver.route_all("amq.direct", "1", "1") == ["c"]
    assert driver.route_all("amq.direct", "1", "2", "3") == ["a", "c"]
    assert driver.route_all("", "c", "none", "a") == ["a", "c"]
    assert driver.route_all("amq.headers", "1", "2", headers={"kind": 1}) == ["b"]
    assert driver.route_all("none", "1") is None


def test_alternate_exchange_gets_what_no_key_leads_anywhere() -> None:
    """AMQP 3.1.3.1 by name: also where the default exchange is the alternate."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.queue("p")
    driver.exchange("d", "direct", arguments={"alternate-exchange": ""})
    driver.bind("d", "q", "k")
    assert driver.route_all("d", "k", "p") == ["q"]
    assert driver.route_all("d", "x", "p") == ["p"]


def test_route_follows_bindings_between_exchanges_in_a_circle() -> None:
    """Each queue gets the message once, and a cycle ends."""
    driver = MetadataDriver()
    for name in ("a", "b"):
        driver.exchange(name, "fanout")
        driver.queue(f"q{name}")
        driver.bind(name, f"q{name}")
    driver.link("a", "b")
    driver.link("b", "a")
    driver.link("a", "a")
    assert driver.route("a") == driver.route("b") == ["qa", "qb"]
    driver.run(commands.unbind_exchange(1, "/", "b", "a", "", {}))
    assert driver.route("a") == ["qa"]
    assert driver.route("b") == ["qa", "qb"]
    driver.run(commands.delete_exchange(1, "/", "a", if_unused=False))
    assert driver.route("b") == ["qb"]


def test_alternate_exchange_takes_what_has_no_other_way() -> None:
    """Also when it comes into being later, and when it is the default exchange."""
    driver = MetadataDriver()
    driver.exchange("x", arguments={"alternate-exchange": "rest"})
    driver.queue("q")
    driver.queue("r")
    driver.bind("x", "q", "k")
    assert driver.route("x", "other") == []
    driver.exchange("rest", "fanout")
    driver.bind("rest", "r")
    assert driver.route("x", "other") == ["r"]
    assert driver.route("x", "k") == ["q"]
    driver.exchange("y", "topic", arguments={"alternate-exchange": ""})
    assert driver.route("y", "q") == ["q"]


def test_trace_lists_the_bindings_that_a_message_follows() -> None:
    """Through several exchanges, by an alternate one and by the default exchange; what leads elsewhere is not named."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.queue("p")
    driver.exchange("x", "topic")
    driver.exchange("y", "direct", arguments={"alternate-exchange": ""})
    driver.link("x", "y", "a.#")
    driver.bind("x", "p", "a.b")
    driver.bind("y", "p", "other")
    way = driver.trace("x", "a.b", "q")
    assert [queue.name for queue in way.queues] == driver.route_all("x", "a.b", "q") == ["q", "p"]
    assert [(one.source, one.destination, one.routing_key) for one in way.bindings] == [
        ("x", "p", "a.b"), ("x", "y", "a.#"), ("", "q", "q"),
    ]  # fmt: skip
    assert way.alternates == (("y", ""),)


def test_bindings_at_an_exchange_include_both_directions() -> None:
    """A binding of an exchange to itself comes once."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.exchange("x", "fanout")
    driver.bind("x", "q", "1")
    driver.link("x", "x", "2")
    driver.link("amq.topic", "x", "3")
    driver.bind("amq.topic", "q", "4")

    def keys(name: str, *, is_exchange: bool) -> list[str]:
        return [
            one.routing_key for one in driver.machine.topology.bindings_at("/", name, is_exchange=is_exchange)
        ]

    assert keys("x", is_exchange=True) == ["1", "2", "3"]
    assert keys("q", is_exchange=False) == ["1", "4"]
    assert keys("none", is_exchange=False) == []
    assert [one.routing_key for one in driver.machine.topology.explicit_bindings("/")] == [
        "1",
        "4",
        "2",
        "3",
    ]


def test_headers_are_only_decoded_where_needed() -> None:
    """A headers exchange without bindings, and every other type, never reads them."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.bind("amq.topic", "q", "#")

    unread: Any = None

    assert driver.machine.topology.route("/", "amq.topic", "k", unread) is not None
    assert driver.machine.topology.route("/", "amq.match", "k", unread) == ()
    driver.bind("amq.match", "q", "", {"a": 1})
    assert driver.route("amq.match", "", {"a": 1}) == ["q"]
    assert driver.route("amq.match", "", {"a": 2}) == []


def test_route_cache_is_bounded() -> None:
    """A client that never repeats a routing key cannot fill the memory."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.bind("amq.topic", "q", "#")
    for number in range(ROUTE_CACHE_WEIGHT_MAX // 5 + 10):
        driver.machine.topology.route("/", "amq.topic", str(number), message())
    node = driver.machine._context.vhosts["/"].exchanges["amq.topic"]
    assert len(node.routes) < 20
    assert driver.machine.topology.route("/", "amq.topic", "k", dict) is driver.machine.topology.route(
        "/", "amq.topic", "k", dict
    )


EXCHANGES = [("d", "direct"), ("f", "fanout"), ("t", "topic"), ("h", "headers"), ("u", "topic")]
NAMES = st.sampled_from([name for name, _ in EXCHANGES])
QUEUES = st.sampled_from(["q1", "q2", "q3"])
KEYS = st.sampled_from(["", "a", "a.b", "#", "*", "a.#", "*.b", "#.b.#"])
TABLES: st.SearchStrategy[dict[str, Any]] = st.sampled_from(
    [{}, {"k": 1}, {"x-match": "any", "k": 2, "l": 1}]
)
Step = tuple[str, Any, str, str, dict[str, Any]]
STEPS: st.SearchStrategy[list[Step]] = st.lists(
    st.tuples(st.sampled_from(["bind", "unbind"]), NAMES, QUEUES, KEYS, TABLES)
    | st.tuples(st.sampled_from(["link", "unlink"]), NAMES, NAMES, KEYS, st.just({}))
    | st.tuples(st.sampled_from(["declare", "delete"]), st.none(), QUEUES, st.just(""), st.just({})),
    max_size=25,
)


class Naive:
    """The topology as a list of bindings, and a search through all of them."""

    def __init__(self) -> None:
        self.queues = ["q1"]
        self.bindings: list[tuple[str, str, str, str, dict[str, Any]]] = []

    def step(self, action: str, source: str, target: str, key: str, table: dict[str, Any]) -> None:
        if action == "declare" and target not in self.queues:
            self.queues.append(target)
        elif action == "delete" and target in self.queues:
            self.queues.remove(target)
            self.bindings = [b for b in self.bindings if b[:1] != ("bind",) or b[2] != target]
        elif action in ("bind", "link"):
            binding = (action, source, target, key, table)
            if (action == "link" or target in self.queues) and binding not in self.bindings:
                self.bindings.append(binding)
        elif action in ("unbind", "unlink"):
            binding = (action[2:], source, target, key, table)
            self.bindings = [b for b in self.bindings if b != binding]

    def route(self, exchange: str, key: str, headers: dict[str, Any]) -> list[str]:
        reached, matched = [exchange], list[str]()
        for current in reached:
            for kind, source, target, pattern, table in self.bindings:
                if source == current and self.matches(current, pattern, table, key, headers):
                    (reached if kind == "link" and target not in reached else matched).append(target)
        return [name for name in self.queues if name in matched]

    def matches(
        self, exchange: str, pattern: str, table: dict[str, Any], key: str, headers: dict[str, Any]
    ) -> bool:
        kind = dict(EXCHANGES)[exchange]
        if kind == "direct":
            return pattern == key
        if kind == "topic":
            return naive_match(split_words(pattern), split_words(key))
        return kind == "fanout" or HeadersPattern(table).matches(headers)


@settings(max_examples=examples(150))
@given(STEPS)
def test_routes_agree_with_naive_model(steps: list[Step]) -> None:
    """After each change, for each exchange: cached or not, the route is what a full search finds."""
    driver, naive = MetadataDriver(), Naive()
    driver.queue("q1")
    for name, kind in EXCHANGES:
        driver.exchange(name, kind)
    for action, source, target, key, table in steps:
        if action == "declare":
            driver.queue(target)
        elif action == "delete":
            record = driver.machine.topology.queue("/", target)
            driver.run(commands.delete_queue(1, record.uid if record else 0))
        elif action in ("bind", "unbind"):
            make = commands.bind_queue if action == "bind" else commands.unbind_queue
            driver.run(make(1, "/", target, source, key, table, 7))
        else:
            make_link = commands.bind_exchange if action == "link" else commands.unbind_exchange
            driver.run(make_link(1, "/", target, source, key, table))
        naive.step(action, source, target, key, table)
        for name, _ in EXCHANGES:
            for routing_key, headers in (("a", {}), ("a.b", {"k": 1}), ("", {"l": 1, "k": 1})):
                assert driver.route(name, routing_key, headers) == naive.route(name, routing_key, headers)
                way = driver.trace(name, routing_key, headers=headers)
                assert [queue.name for queue in way.queues] == driver.route(name, routing_key, headers)


class RouteCache:
    """Caches routes like a channel: hits only, and while `routes_version` is unchanged."""

    def __init__(self, driver: MetadataDriver) -> None:
        self.driver = driver
        self.version = -1
        self.cached: dict[tuple[str, str], list[str]] = {}

    def route(self, exchange: str, key: str) -> list[str] | None:
        if self.version != self.driver.machine.routes_version:
            self.version = self.driver.machine.routes_version
            self.cached.clear()
        matched = self.cached.get((exchange, key)) or self.driver.route(exchange, key)
        if matched:
            self.cached[exchange, key] = matched
        return matched


CHANGES = st.lists(
    st.tuples(st.sampled_from(["declare", "delete"]), QUEUES, st.just(""))
    | st.tuples(st.sampled_from(["bind", "unbind"]), QUEUES, st.sampled_from(["a", "b", "c"]))
    | st.tuples(st.sampled_from(["link", "unlink"]), st.sampled_from(["a", "b"]), st.sampled_from(["b", "c"]))
    | st.tuples(st.sampled_from(["make", "remove"]), st.sampled_from(["a", "b", "c"]), st.just("")),
    max_size=30,
)
ALTERNATES = {"a": {"alternate-exchange": "c"}, "b": {"alternate-exchange": ""}, "c": {}}


@settings(max_examples=examples(300))
@given(CHANGES)
def test_cached_route_is_valid_while_routes_version_is_unchanged(steps: list[tuple[str, str, str]]) -> None:
    """A new queue or exchange leaves the version alone if no cached route can be stale."""
    driver = MetadataDriver()
    cache = RouteCache(driver)
    for action, one, other in steps:
        if action == "declare":
            driver.queue(one)
        elif action == "delete":
            record = driver.machine.topology.queue("/", one)
            driver.run(commands.delete_queue(1, record.uid if record else 0))
        elif action == "make":
            driver.exchange(one, "direct", arguments=ALTERNATES[one])
        elif action == "remove":
            driver.run(commands.delete_exchange(1, "/", one, if_unused=False))
        elif action in ("bind", "unbind"):
            make = commands.bind_queue if action == "bind" else commands.unbind_queue
            driver.run(make(1, "/", one, other, "q1", {}, 7))
        else:
            make_link = commands.bind_exchange if action == "link" else commands.unbind_exchange
            driver.run(make_link(1, "/", other, one, "q1", {}))
        for exchange in ("", "a", "b", "c"):
            for key in ("q1", "q2"):
                assert cache.route(exchange, key) == driver.route(exchange, key)


def test_declaring_a_queue_leaves_the_routes_of_others_alone() -> None:
    """Otherwise every declaration would invalidate the route caches of all publishers."""
    driver = MetadataDriver()
    driver.queue("q")
    version = driver.machine.routes_version
    driver.queue("p")
    driver.exchange("x", "fanout")
    assert driver.machine.routes_version == version
    driver.bind("x", "p")
    assert driver.machine.routes_version > version


def test_new_queue_invalidates_a_route_through_an_alternate_exchange() -> None:
    """The cached route is stale if the default exchange is the alternate of one that also routes elsewhere."""
    driver = MetadataDriver()
    driver.queue("p")
    driver.exchange("x", "fanout")
    driver.exchange("y", "direct", arguments={"alternate-exchange": ""})
    driver.bind("x", "p")
    driver.link("x", "y")
    assert driver.route("x", "q") == ["p"]
    version = driver.machine.routes_version
    driver.queue("q")
    assert driver.machine.routes_version > version
    assert driver.route("x", "q") == ["p", "q"]


def test_bindings_cost_what_they_touch() -> None:
    """Binding, matching and deleting: ten times the bindings are about ten times the work, not a hundred times."""

    def lines(queues: int) -> int:
        driver = MetadataDriver()
        with counted() as work:
            for number in range(queues):
                name, keys = f"q{number}", [f"{number}.*.{n}" for n in range(10)]
                binds = [commands.bind_queue(0, "/", name, "amq.topic", key, {}, 1) for key in keys]
                driver.run(queue(name), *binds)
            for number in range(queues):
                assert driver.route("amq.topic", f"{number}.x.3") == [f"q{number}"]
            for record in list(driver.machine.topology.queues()):
                driver.run(commands.delete_queue(0, record.uid))
        assert driver.route("amq.topic", "1.x.3") == []
        return work.lines

    assert lines(200) < 11 * lines(20)
