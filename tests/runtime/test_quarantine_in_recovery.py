"""A store that is in quarantine while the cluster loses entries may have the only copy of them."""

from dataclasses import replace
from pathlib import Path

from cluster.roster import GENERATION_SHIFT
from node.config.settings import load
from node.runtime.local_roster import LocalRoster
from node.storage.data_directory import claim
from node.storage.quarantine import cluster_of, quarantine


def test_only_a_new_generation_keeps_a_quarantined_store_from_being_deleted(tmp_path: Path) -> None:
    config = load(None, {"data": str(tmp_path)})
    directory = claim(config)
    try:
        local = LocalRoster(config, directory)
        (tmp_path / "store").mkdir(exist_ok=True)
        kept = quarantine(tmp_path / "store", "c1")
        labels = []
        for revision in (1, 1 << GENERATION_SHIFT):
            local.enter("c1", 1, replace(local.roster, revision=revision))
            local.save()
            labels.append(cluster_of(kept))
    finally:
        directory.close()
    assert labels == ["c1", ""]
