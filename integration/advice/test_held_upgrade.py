"""The texts that tell how to finish an upgrade that is held open, and the commands of the manual for that."""

from collections.abc import Iterator

import pytest

from integration.advice.in_use import ClusterInUse
from integration.advice.operator import Operator, follows
from integration.harness import PROGRAM
from integration.upgrades.rolling import old_cluster
from tests.compatibility.releases import NEWEST
from tests.docs.manual import find_block, find_blocks

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterInUse]:
    with old_cluster(ClusterInUse(tmp_path_factory.mktemp("held"), nodes=1), NEWEST) as cluster:
        node = cluster.node
        assert node.stop() == 0
        node.program = PROGRAM
        setting = find_block("docs/operations/upgrade.md", "hold_upgrade = true")
        node.file.write_text(f"{node.file.read_text()}{setting}\n")
        cluster.restart(node)
        cluster.check_flows()
        yield cluster


@follows(
    "node/cli/upgrade_report.py: upgrade finish",
    "node/config/model.py: upgrade finish",
    "node/management/administration.py: upgrade finish",
)
def test_finish(operator: Operator) -> None:
    show, finish = [
        block.strip().removeprefix("warren ")
        for block in find_blocks("docs/operations/upgrade.md", "sh", "Hold the upgrade open")
    ]
    new_rule = "browse backlog --state waiting"
    assert "nothing was changed" in operator.fail(finish)
    texts = [
        operator.run(show),
        operator.run("serve --help-settings hold_upgrade", COLUMNS="1000"),
        operator.fail(new_rule),
    ]

    for text in texts:
        operator.follow(text, "upgrade finish", "--yes")

    assert "has ended" in operator.run(show)
    operator.run(new_rule)
