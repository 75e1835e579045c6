"""`search` finds a row by each name that the management page shows for it. `name` stays as in RabbitMQ."""

from urllib.parse import quote

import pytest

from tests.management.api.client import ApiDriver


@pytest.fixture(scope="module")
def api() -> ApiDriver:
    api = ApiDriver()
    api.add_user("ann", "policymaker", vhost="/")
    api("PUT", "vhosts/staging", {"description": "For trials"})
    for path in ("%2F/a%2Fb", "%2F/tea", "staging/cups"):
        api("PUT", f"queues/{path}", {"durable": True})
    api("PUT", "policies/%2F/short", {"pattern": "^tea", "definition": {"max-length": 1}})
    for user in ("guest", "guest", "ann"):
        api.connect(user)
    first, second, _ = [each for each in api.core.frontend.sessions() if api.here.name_of(each.conn)]
    first.handshake.client_properties["connection_name"] = "Billing"
    second.handshake.client_properties["connection_name"] = 7
    return api


@pytest.mark.parametrize("order", ["", "&sort=name"])
@pytest.mark.parametrize(
    ("path", "text", "found"),
    [
        ("connections", "bill", ["client 0"]),
        ("connections", "ANN", ["client 2"]),
        ("connections", " client 1 ", ["client 1"]),
        ("connections", "n1", ["client 0", "client 1", "client 2"]),
        ("connections", "mqtt", []),
        ("exchanges/%2F", "default", [""]),
        ("queues", "staging", ["cups"]),
        ("queues", "/", ["a/b"]),
        ("users", "policymaker", ["ann"]),
        ("vhosts", "trials", ["staging"]),
        ("policies", "max-length", ["short"]),
        ("policies", "^tea", ["short"]),
    ],
)
def test_search_finds_the_names_that_are_shown(
    api: ApiDriver, path: str, text: str, found: list[str], order: str
) -> None:
    page = api("GET", f"{path}?page=1&search={quote(text)}{order}").json
    assert ([row["name"] for row in page["items"]], page["filtered_count"]) == (found, len(found))


def test_name_looks_at_the_name_alone_and_combines_with_search(api: ApiDriver) -> None:
    assert api("GET", "connections?page=1&name=bill").json["filtered_count"] == 0
    assert api("GET", "connections?page=1&page_size=1&name=1&search=guest").json["filtered_count"] == 1
