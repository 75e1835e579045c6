"""A command sends every request below the path of its URL, and so no password to what serves the host's root."""

from collections.abc import Iterator

import pytest

from node.cli.http_client import Target
from node.cli.rabbitmq_tools import admin
from node.cli.same_cluster import SameCluster
from tests.cli.sites import Run, Site, folder, run, serving

__all__ = ["folder", "run"]


@pytest.fixture
def site() -> Iterator[Site]:
    with serving(Site("shop")) as served:
        yield served


@pytest.mark.parametrize(
    ("path", "prefix"),
    [
        ("/", ""),
        ("/#/queues", ""),
        ("/?code=1#/queues/%2F/orders", ""),
        ("/index.html#/queues", ""),
        ("/api/", ""),
        ("/warren", "/warren"),
        ("/warren/#/queues", "/warren"),
        ("/warren//api", "/warren"),
        ("/api/warren/", "/api/warren"),
        ("/mq/api/api", "/mq/api"),
        ("/a%2Fb/ä b", "/a%2Fb/%C3%A4%20b"),
    ],
)
def test_path_of_a_url_is_a_prefix(path: str, prefix: str) -> None:
    target = Target.parse(f"https://anna:secret@mq:8443{path}", "--url")
    assert target.where == f"https://mq:8443{prefix}"
    assert Target.parse(target.url, "--url").where == target.where


def test_option_variable_and_context_keep_the_prefix(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = f"{site.url}/warren/"
    run("context", "add", "shop", "--url", url)
    run("users", "--context", "shop")
    run("status", "--json", "--url", url)
    monkeypatch.setenv("WARREN_URL", url)
    run("vhosts")
    assert {"GET /warren/api/users", "GET /warren/status", "GET /warren/api/vhosts"} <= set(site.requests)
    assert all(" /warren/" in request for request in site.requests)


@pytest.mark.parametrize(
    "options",
    [
        "--base-uri {url}/warren/",
        "--base-uri {url}/warren/api",
        "--base-uri {url} --path-prefix /warren/api",
        "--host 127.0.0.1 --port {port} --path-prefix=/warren",
    ],
)
def test_rabbitmqadmin_keeps_the_prefix(site: Site, options: str) -> None:
    admin.run([*options.format(url=site.url, port=site.server_port).split(), "list", "users"])
    assert site.requests == ["GET /warren/api/users"]


def test_suggested_command_keeps_the_prefix() -> None:
    suggested = SameCluster.of("https://anna:secret@mq/warren/#/queues").command("warren nodes")
    assert suggested == "warren nodes --url https://anna:PASSWORD@mq/warren"


def test_redirect_names_a_url_that_can_be_given(run: Run, site: Site) -> None:
    site.redirects_to = "https://mq.example.com"
    assert "redirects to 'https://mq.example.com/warren', " in run("users", "--url", f"{site.url}/warren")[2]
