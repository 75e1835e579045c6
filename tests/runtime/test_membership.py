"""The shell's part of membership: the stored roster, admission, removed nodes, logins and log lines."""

import asyncio
import errno
import logging
import os
from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from cluster.membership import roster_changes
from cluster.roster import LeaveReason, Profile, Roster, State
from cluster.types import METADATA_GROUP
from node.auth.authenticator import Authenticator
from node.config.settings import load
from node.runtime.local_roster import LocalRoster
from node.runtime.login_gate import CATCHING_UP, LoginGate
from node.runtime.monitor import log_roster_change
from node.runtime.removal import set_store_aside
from node.session.access.token_scopes import Identity
from node.session.interfaces import NOT_LOOPBACK, CheckLogin
from node.storage.data_directory import claim
from node.storage.roster_file import ROSTER_FILE, read_roster
from tests.node.parts import host_of, replica_at
from tests.node.single_node import SingleNode
from tests.rosters import roster_of

PROFILE = Profile("n2", "h:2", store="s2")
GROWN = replace(roster_changes.admit(roster_of(1, 1), PROFILE, []), revision=1)
REMOTE = "192.0.2.1"


@pytest.fixture
def local(tmp_path: Path) -> Iterator[LocalRoster]:
    """Of n2, which has just been admitted."""
    config = load(None, {"name": "n2", "data": str(tmp_path)})
    directory = claim(config)
    local = LocalRoster(config, directory)
    local.enter("c1", 2, GROWN)
    yield local
    directory.close()


def test_roster_is_stored_once_the_disk_has_room_again(
    local: LocalRoster, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(_file: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", fail)
        local.save()
        local.save()
    assert (local.is_saved, read_roster(tmp_path), caplog.text.count("no space left")) == (False, None, 1)
    local.save()
    assert (local.is_saved, read_roster(tmp_path)) == (True, ("c1", 2, GROWN))


@pytest.mark.parametrize("text", ["", "[]", '{"cluster_id": "c1", "node": 2, "roster": {}}'])
def test_damaged_roster_file_counts_as_missing(
    text: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / ROSTER_FILE).write_text(text)
    assert read_roster(tmp_path) is None
    assert "is damaged" in caplog.text


@pytest.mark.parametrize(
    ("departure", "kept"),
    [
        (LeaveReason.DEAD, "store.former"),
        (LeaveReason.DRAINED, "store.former"),
        (LeaveReason.LOST, "store.removed.2"),
        (None, "store.removed.2"),
    ],
)
def test_store_of_a_node_that_may_have_been_lost_is_not_left_in_quarantine(
    local: LocalRoster, tmp_path: Path, departure: LeaveReason | None, kept: str
) -> None:
    """A quarantine ends with the deletion of the store."""
    removed = roster_changes.remove(GROWN, 2, departure or LeaveReason.DEAD)
    local.roster = removed if departure else replace(removed, tombstones=())
    (tmp_path / "store").mkdir()
    (tmp_path / "store/data.mdb").write_text("messages")
    set_store_aside(tmp_path / "store", local, is_empty=False)
    assert [file.parent.name for file in tmp_path.glob("store*/data.mdb")] == [kept]


def test_nobody_logs_in_before_the_metadata_has_caught_up(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        core, stop = SingleNode().core, asyncio.Event()
        gate = LoginGate(load(None, {}), host_of(core), Authenticator(lambda: core.metadata))
        assert await gate.identify("guest", "guest", "127.0.0.1") == Identity("guest")
        monkeypatch.setattr(type(replica_at(core, METADATA_GROUP).raft), "recovering", True)
        assert await gate.identify("guest", "guest", "127.0.0.1") == CATCHING_UP
        stop.set()
        assert not await gate.wait_for_users(stop)

    asyncio.run(run())


@pytest.mark.parametrize("is_chosen", [False, True])
def test_grown_node_closes_to_guest_unless_the_operator_has_opened_it(is_chosen: bool) -> None:
    config = load(None, {"loopback_users": ""})

    async def run() -> None:
        core = SingleNode().core
        authenticator = Authenticator(lambda: core.metadata)
        gate = LoginGate(
            config if is_chosen else config.with_guest_open_while_alone(), host_of(core), authenticator
        )
        assert await gate.identify("guest", "guest", REMOTE) == Identity("guest")
        core.adopt_roster(GROWN)
        answers = [await gate.identify("guest", "guest", REMOTE)]
        gate.answer(
            CheckLogin(1, "PLAIN", "guest", "guest", REMOTE), lambda _, answer: answers.append(answer)
        )
        assert answers == [Identity("guest") if is_chosen else NOT_LOOPBACK] * 2
        assert await gate.identify("guest", "guest", "127.0.0.1") == Identity("guest")

    asyncio.run(run())


def test_life_of_a_member_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    rosters: list[Roster] = [roster_of(1, 1), GROWN]
    rosters.append(roster_changes.set_state(rosters[-1], 2, State.ACTIVE))
    rosters.append(roster_changes.set_profile(rosters[-1], 2, Profile("b", "h:3", store="s2")))
    rosters.append(roster_changes.set_state(rosters[-1], 2, State.LEAVING, LeaveReason.DRAINED))
    rosters.append(roster_changes.remove(rosters[-1], 2, LeaveReason.DRAINED))
    with caplog.at_level(logging.INFO):
        for old, new in pairwise(rosters):
            log_roster_change(old, new)
    assert caplog.messages == [
        "node n2 joins the cluster with the id 2, at h:2",
        "node n2 has caught up, and is a full member",
        "node b is the new name of node n2",
        "node b has moved from h:2 to h:3",
        "node b is being drained, and leaves the cluster",
        "node b was drained, and is no member any more",
    ]
