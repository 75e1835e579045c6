"""The file of definitions that a node imports at its start."""

import asyncio
import json
from pathlib import Path

import pytest

from cluster.replication.version import FIRST
from node.broker.metadata import changes
from node.broker.version import NEWEST
from node.config.settings import ConfigError
from node.management.administration import Administration
from node.runtime.load_definitions import begin_load, load, read_definitions
from tests.node.single_node import SingleNode


def write(path: Path, length: int) -> Path:
    definitions = {
        "policies": [{"vhost": "/", "name": "p", "pattern": "", "definition": {"max-length": length}}]
    }
    path.write_text(json.dumps(definitions))
    return path


def start(alone: SingleNode, path: Path) -> None:
    asyncio.run(load(alone.core, Administration(alone.core, alone.turn), read_definitions(path)))


def length(alone: SingleNode) -> int | None:
    policy = alone.core.metadata.policies.get("/", "p", is_operator=False)
    return None if policy is None else policy.definition["max-length"]


def test_file_is_imported_once(tmp_path: Path) -> None:
    """What people change later stays when a node starts again, until the file changes, too."""
    alone = SingleNode(NEWEST)
    file = write(tmp_path / "d.json", 1)
    start(alone, file)
    assert length(alone) == 1
    alone.core.submit(0, changes.clear_policy(0, "/", "p"))
    alone.turn()
    start(alone, file)
    assert length(alone) is None
    start(alone, write(file, 2))
    assert length(alone) == 2


def test_import_waits_until_all_nodes_run_this_release(tmp_path: Path) -> None:
    alone = SingleNode(FIRST)
    with pytest.raises(TimeoutError):
        asyncio.run(
            asyncio.wait_for(
                load(
                    alone.core,
                    Administration(alone.core, alone.turn),
                    read_definitions(write(tmp_path / "d.json", 1)),
                ),
                0.01,
            )
        )
    assert length(alone) is None


def test_invalid_file_is_named_in_the_log(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """The node serves all the same, and what it has stays."""
    file = tmp_path / "d.json"
    file.write_text('{"queues": [{"vhost": "none", "name": "q"}]}')
    start(SingleNode(NEWEST), file)
    assert f"{file} is not imported: there is no vhost 'none'" in caplog.text


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (None, "cannot read"),
        ("{", "is not JSON"),
        ("[]", "it is not a JSON object"),
        ("[" * 100_000, "is nested deeper"),
    ],
)
def test_file_that_holds_no_definitions_is_a_wrong_setting(
    tmp_path: Path, text: str | None, reason: str
) -> None:
    file = tmp_path / "d.json"
    if text is not None:
        file.write_text(text)
    with pytest.raises(ConfigError, match=reason):
        read_definitions(file)


def test_clients_are_accepted_when_the_file_is_imported(tmp_path: Path) -> None:
    """Whoever connects as soon as the node is ready finds the definitions."""
    alone, file = SingleNode(NEWEST), read_definitions(write(tmp_path / "d.json", 1))

    async def begin() -> int | None:
        await begin_load(alone.core, Administration(alone.core, alone.turn), file, asyncio.Event())
        return length(alone)

    assert asyncio.run(begin()) == 1


def test_clients_do_not_wait_for_an_upgrade(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """A rolling upgrade goes on only when this node is ready."""
    alone, file = SingleNode(FIRST), read_definitions(write(tmp_path / "d.json", 1))

    async def begin() -> bool:
        return (
            await begin_load(alone.core, Administration(alone.core, alone.turn), file, asyncio.Event())
        ).done()

    assert not asyncio.run(begin())
    assert "waits for all nodes to be up, and to run this release" in caplog.text


def test_folder_is_imported_in_the_order_of_its_names(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Hidden entries, as in a volume of Kubernetes, do not count. A change of any file counts."""
    alone = SingleNode(NEWEST)
    write(tmp_path / "20.json", 2)
    write(tmp_path / "10.json", 1)
    (tmp_path / "30").write_text('{"users": [{"name": "bo", "tags": ""}], "policies": null}', "utf-16")
    (tmp_path / "..data").mkdir()
    (tmp_path / ".10.json.swp").write_text("no JSON")
    (tmp_path / "old").mkdir()
    start(alone, tmp_path)
    assert (length(alone), read_definitions(tmp_path).users) == (2, {"bo"})
    assert alone.core.metadata.accounts.user("bo") is not None
    assert f"{tmp_path / 'old'} is not read" in caplog.text
    write(tmp_path / "20.json", 3)
    start(alone, tmp_path)
    assert length(alone) == 3


def test_folder_names_the_file_that_is_no_json(tmp_path: Path) -> None:
    """RabbitMQ does not start either."""
    (tmp_path / "README").write_text("words")
    with pytest.raises(ConfigError, match="README is not JSON"):
        read_definitions(tmp_path)


def test_folder_without_files_is_named_in_the_log(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Docker makes one in the place of a mounted file that does not exist."""
    assert read_definitions(tmp_path).definitions == {}
    assert "is a folder without files" in caplog.text
