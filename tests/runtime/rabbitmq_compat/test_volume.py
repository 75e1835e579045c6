"""Where a node in the image keeps its data."""

import pytest

from node.config.settings import ConfigError
from tests.runtime.rabbitmq_compat.conftest import Container

HOME = "var/lib/rabbitmq"


@pytest.mark.parametrize(
    ("mounts", "used", "data"),
    [
        ([], None, "data"),
        ([HOME], None, f"{HOME}/warren"),
        ([f"{HOME}/mnesia"], None, f"{HOME}/mnesia/warren"),
        ([f"{HOME}/mnesia/rabbit@mq"], None, f"{HOME}/mnesia/rabbit@mq/warren"),
        ([HOME, f"{HOME}/mnesia"], None, f"{HOME}/mnesia/warren"),
        ([f"{HOME}/log"], None, "data"),
        ([HOME], "data", "data"),
        ([HOME, f"{HOME}/mnesia"], f"{HOME}/warren", f"{HOME}/warren"),
        ([HOME], f"{HOME}/mnesia/warren", f"{HOME}/mnesia/warren"),
    ],
)
def test_data_go_to_the_volume_unless_they_exist_elsewhere(
    container: Container, mounts: list[str], used: str | None, data: str
) -> None:
    for name in mounts:
        container.mount(name)
    if used:
        container.write(f"{used}/identity.json", "")
    config = container.load()
    assert config.data == container.root / data
    assert config.data.is_dir() or data == "data"
    assert any("is not used" in note for note in config.notes) == (used == "data")


def test_read_only_volume_and_mounted_cookie_are_no_place_for_data(container: Container) -> None:
    container.mount(HOME, "ro")
    container.write(f"{HOME}/.erlang.cookie", "")
    container.mount(f"{HOME}/.erlang.cookie")
    assert container.load().data == container.root / "data"


def test_variables_name_the_place(container: Container) -> None:
    container.mount(HOME)
    assert (
        container.load(RABBITMQ_MNESIA_BASE=str(container.root / HOME / "db")).data
        == container.root / HOME / "warren"
    )
    assert (
        container.load(RABBITMQ_MNESIA_BASE=str(container.root / "mq")).data == container.root / "mq/warren"
    )
    assert str(container.load(WARREN_DATA="/data").data) == "/data"


def test_node_starts_over_the_data_of_rabbitmq_only_if_it_is_told_to(container: Container) -> None:
    container.mount(HOME)
    container.write(f"{HOME}/mnesia/rabbit@mq/msg_stores/0.rdq", "")
    with pytest.raises(ConfigError, match=r"`warren migrate`.*WARREN_IGNORE_RABBITMQ_DATA=true"):
        container.load()
    assert not (container.root / HOME / "warren").exists()
    (note,) = container.load(WARREN_IGNORE_RABBITMQ_DATA="true").notes
    assert "left alone" in note
    assert "messages, queues and users are not read" in note


def test_node_with_data_of_its_own_starts_beside_those_of_rabbitmq(container: Container) -> None:
    container.mount(HOME)
    container.write(f"{HOME}/mnesia/rabbit@mq/msg_stores/0.rdq", "")
    container.write(f"{HOME}/warren/store/data.mdb", "")
    assert container.load().data == container.root / HOME / "warren"
