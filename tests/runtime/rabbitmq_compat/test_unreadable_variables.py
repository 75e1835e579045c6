"""Outside the image, variables of RabbitMQ may be meant for another program, and release 0.3.0 started with any."""

import pytest

from node.cli.api_client import ApiClient
from node.config.settings import ConfigError
from node.storage.data_directory import IDENTITY_FILE
from tests.runtime.rabbitmq_compat.conftest import Container

MISSING = {"RABBITMQ_DEFAULT_USER": "shop", "RABBITMQ_DEFAULT_PASS_FILE": "/absent/password"}
DOUBLED = {"RABBITMQ_DEFAULT_PASS": "cups", "RABBITMQ_DEFAULT_PASS_FILE": "/absent/password"}


def outside(container: Container) -> dict[str, str]:
    return {"WARREN_IN_IMAGE": "", "WARREN_DATA": str(container.root / "data")}


@pytest.mark.parametrize("variables", [MISSING, DOUBLED])
def test_node_starts_without_them_and_warns(container: Container, variables: dict[str, str]) -> None:
    """The user must not count without its password: it could log in from anywhere with `guest`."""
    config = container.load(**outside(container), **variables)
    assert (config.default_user, config.default_password) == ("guest", "guest")
    (note,) = config.notes
    assert "RABBITMQ_DEFAULT_PASS_FILE" in note
    assert "no RABBITMQ_DEFAULT_* variable has an effect" in note


@pytest.mark.parametrize(
    "own",
    [
        {"WARREN_IN_IMAGE": "1"},
        {"WARREN_DEFAULT_USER": "shop"},
        {"WARREN_LOOPBACK_USERS": ""},
        {"WARREN_RESET_DEFAULT_USER": "true"},
    ],
    ids=str,
)
def test_node_stops_where_the_default_password_would_take_the_place(
    container: Container, own: dict[str, str]
) -> None:
    with pytest.raises(ConfigError, match="RABBITMQ_DEFAULT_PASS_FILE"):
        container.load(**outside(container) | MISSING | own)


def test_node_starts_with_a_password_of_its_own(container: Container) -> None:
    own = {"WARREN_DEFAULT_USER": "anna", "WARREN_DEFAULT_PASSWORD": "pots"}
    config = container.load(**outside(container), **MISSING, **own)
    assert (config.default_user, config.default_password) == ("anna", "pots")


def test_node_starts_if_its_users_are_stored(container: Container) -> None:
    container.write(f"data/{IDENTITY_FILE}", "{}")
    assert container.load(**outside(container), **MISSING, WARREN_DEFAULT_USER="anna").default_user == "anna"


def test_command_logs_in_without_them_and_warns(
    container: Container, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, value in MISSING.items():
        monkeypatch.setenv(name, value)
    assert ApiClient(None).target[1:3] == ("guest", "guest")
    assert "RABBITMQ_DEFAULT_PASS_FILE" in capsys.readouterr().err
