"""The file with a node's id and its newest roster. It is outside the store, which may be lost or set aside."""

import json
import logging
from pathlib import Path
from typing import NamedTuple

from cluster.roster import Roster
from node.storage import checked_json
from node.storage.data_directory import write_file

logger = logging.getLogger(__name__)

ROSTER_FILE = "warren.roster.json"
"""Older releases tolerate unknown files only if their names begin with `warren.`."""
NO_SECRET_TEXT = "this node has peers, but no cluster_secret: give it the one that they have"  # noqa: S105 - no secret


class StoredRoster(NamedTuple):
    """`cluster` is the identity of the cluster in which the id `node` and the roster hold."""

    cluster: str
    node: int
    roster: Roster


def read_roster(directory: Path) -> StoredRoster | None:
    """None if the file is missing or damaged: the store and the other nodes have its content too."""
    file = directory / ROSTER_FILE
    try:
        stored = checked_json.decode(file.read_bytes())
        roster = Roster.decode(json.dumps(stored["roster"]).encode())
        return StoredRoster(str(stored["cluster_id"]), int(stored["node"]), roster)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, TypeError, KeyError) as error:
        logger.warning("%s is damaged, and will be written again: %s", file, error)
        return None


def has_stored_peers(directory: Path) -> bool:
    stored = read_roster(directory)
    return stored is not None and not stored.roster.is_one_node


def write_roster(directory: Path, stored: StoredRoster) -> None:
    """Atomic and durable. Raises OSError."""
    document = {
        "cluster_id": stored.cluster,
        "node": stored.node,
        "roster": json.loads(stored.roster.encode()),
    }
    write_file(directory / ROSTER_FILE, checked_json.encode(document))
