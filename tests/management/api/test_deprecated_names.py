"""A deprecated name gives the same as the name that replaces it."""

from dataclasses import asdict

from node.management.interfaces import QueueStatus
from tests.management.api.client import ApiDriver


def test_status_has_dead_letters_under_both_names() -> None:
    queue = asdict(QueueStatus("/", "jobs", 1, None, 0, 0, 0, dead_letters=3))
    assert queue["dead_letters"] == queue["letters"] == 3


def test_routing_diagnostics_have_both_names() -> None:
    api = ApiDriver()
    api.alone.declare("jobs")
    api("POST", "bindings/%2F/e/amq.direct/q/jobs")
    route = api("POST", "exchanges/%2F/amq.direct/route").json
    assert route["random"] is route["by_chance"] is False
    topology = api("GET", "vhosts/%2F/topology?count=0").json
    assert topology["truncated"] is topology["is_cut"] is True
