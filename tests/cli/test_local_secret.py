"""In a node's container, commands log in with its secret, which goes nowhere else."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from node.cli.api_client import DEFAULT_URL, ApiClient
from node.system.local_secret import FILE, renew_secret
from tests.cli.sites import Site, folder, serving

__all__ = ["folder"]


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setenv("WARREN_IN_IMAGE", "1")
    monkeypatch.setenv("ADDRESSES_FILE", str(tmp_path / "addresses"))
    monkeypatch.setenv("WARREN_DEFAULT_USER", "shop")
    monkeypatch.setenv("WARREN_DEFAULT_PASSWORD", "cups")
    renew_secret(tmp_path)
    with serving(Site("shop")) as site:
        (tmp_path / "addresses").write_text(f"127.0.0.1:{site.server_port}\n{tmp_path}\n")
        yield site


def test_command_outlasts_a_restart_of_its_node(node: Site, tmp_path: Path) -> None:
    api = ApiClient(None)
    renew_secret(tmp_path)
    api.get("users")
    assert node.logins == {f"shop:{(tmp_path / FILE).read_text()}"}


def test_secret_goes_to_no_address_that_the_user_names(node: Site) -> None:
    ApiClient(node.url).get("users")
    assert node.logins == {"guest:guest"}
    assert ApiClient(None).target_for_other_nodes().password == "cups"


def test_file_that_another_account_has_planted_on_a_server_diverts_no_command(
    node: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("WARREN_IN_IMAGE")
    assert ApiClient(None).target.where == DEFAULT_URL != node.url
