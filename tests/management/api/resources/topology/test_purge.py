"""A dry run counts what a purge would take, and its bound keeps the purge to that."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

QUEUE = "queues/%2F/jobs"
CONTENTS = f"{QUEUE}/contents"


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api("PUT", QUEUE, {"durable": True})
    api.connect().publish("jobs", b"a", b"b", b"c")
    return api


def test_purge_leaves_what_has_come_since_the_dry_run(api: ApiDriver) -> None:
    counted = api("DELETE", f"dry-run/{CONTENTS}").json
    api.connect().publish("jobs", b"late")
    assert (counted["removed"], api("GET", QUEUE).json["messages"]) == (3, 4)
    assert api("DELETE", f"{CONTENTS}?count=true&bound={counted['bound']}").json == {"removed": 3}
    assert [each["payload"] for each in api("GET", f"{QUEUE}/messages").json["messages"]] == ["late"]


def test_bound_is_not_for_a_queue_that_was_declared_anew(api: ApiDriver) -> None:
    bound = api("DELETE", f"dry-run/{CONTENTS}").json["bound"]
    api("DELETE", QUEUE)
    api("PUT", QUEUE, {"durable": True})
    assert api("DELETE", f"{CONTENTS}?bound={bound}").status == 412


@pytest.mark.parametrize("bound", ["", "1.2.3", "1.0.x.3", f"1.0.{1 << 64}.3"])
def test_malformed_bound_purges_nothing(api: ApiDriver, bound: str) -> None:
    assert api("DELETE", f"{CONTENTS}?bound={bound}").status == 400
    assert api("GET", QUEUE).json["messages"] == 3


def test_dry_run_is_refused_where_the_purge_would_be(api: ApiDriver) -> None:
    api.add_user("ann", "management")
    api("PUT", "permissions/%2F/ann", {"configure": ".*", "write": ".*", "read": ""})
    api.connect().call(m.QueueDeclare(queue="own", exclusive=True), m.QueueDeclareOk)
    assert api("DELETE", f"dry-run/{CONTENTS}", user="ann").status == 401
    assert api("DELETE", "dry-run/queues/%2F/own/contents").status == 400
    assert api("DELETE", "dry-run/queues/%2F/absent/contents").status == 404
