"""Where a node in the image keeps its data."""

import pytest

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


def test_log_says_that_the_messages_of_rabbitmq_are_not_read(container: Container) -> None:
    container.mount(HOME)
    assert container.load().notes == ()
    container.write(f"{HOME}/mnesia/rabbit@mq/msg_stores/0.rdq", "")
    (note,) = container.load().notes
    assert "left alone" in note
    assert "messages, queues and users are not read" in note
