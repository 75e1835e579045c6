"""The settings, directories, ports and restarts of a node's processes."""

import os
import socket
from pathlib import Path

import pytest

from cluster.membership import roster_changes
from cluster.roster import LeaveReason
from node.config.addresses import Address
from node.config.settings import Config, ConfigError, load
from node.runtime.processes.channel import ORDERS_FD_VARIABLE, Orders, read_start_orders
from node.runtime.processes.child import RESTARTS_MAX, STABLE_S, Child
from node.runtime.processes.directories import directory_of, is_member, retire, stored_processes
from node.runtime.processes.shares import check_shares, sibling_config, with_process_limits
from node.runtime.processes.siblings import process_config
from node.runtime.processes.supervisor import claim_ports
from node.storage.data_directory import StartupError
from node.storage.roster_file import StoredRoster, write_roster
from tests.rosters import roster_of, with_active

CLUSTER = {"peers": "n1=a:7672,n2=b:7672", "seeds": "all:7672", "cluster_secret": "x" * 16}


def config_of(data: Path, **flags: str) -> Config:
    return load(None, {"data": str(data), "processes": "4", "memory_bytes_max": "1GiB", **flags})


def test_the_limits_of_the_node_are_divided(tmp_path: Path) -> None:
    share = with_process_limits(config_of(tmp_path, connections_max="10", store_size_bytes_max="1GiB"), 2)
    assert (share.memory_bytes_max, share.connections_max) == (256 << 20, 3)
    assert (share.store_size_bytes_max, share.disk_free_bytes_min) == (256 << 20, 128 << 20)


def test_a_store_that_is_larger_than_its_share_keeps_room(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    with (tmp_path / "store/data.mdb").open("wb") as file:
        file.truncate(2 << 30)
    config = config_of(tmp_path, store_size_bytes_max="4GiB")
    assert [with_process_limits(config, process).store_size_bytes_max >> 20 for process in (1, 2)] == [
        2560,
        1024,
    ]


@pytest.mark.parametrize(
    ("flags", "text"),
    [({"memory_bytes_max": "500MiB"}, "each needs 128 MiB"), ({"advertise": "a:65500"}, "the port 65800")],
)
def test_a_node_without_room_for_its_processes_is_refused(
    tmp_path: Path, flags: dict[str, str], text: str
) -> None:
    with pytest.raises(ConfigError, match=text):
        check_shares(config_of(tmp_path, **flags), 4)


def test_a_further_process_founds_no_cluster_and_joins_only_that_of_the_first(tmp_path: Path) -> None:
    config = config_of(tmp_path, **CLUSTER, former_name="old")
    blank = process_config(Orders(config, 3, 0, 0, 0, {}, 0))
    assert (blank.name, blank.former_name, blank.data.name) == ("n1+3", "old+3", "warren.process-3")
    assert (blank.cluster.port, blank.advertise) == (7872, ("a", 7872))
    assert (blank.peers, blank.seeds) == ((), (("a", 7672),))
    member = sibling_config(config, 3, Address("a", 7672), has_cluster=True)
    assert [peer.name for peer in member.peers] == ["n2"]
    assert not blank.may_bootstrap and not member.may_bootstrap


def test_orders_carry_all_of_the_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)  # as in the Python of conda-forge
    orders = Orders(
        config_of(tmp_path, **CLUSTER).with_guest_open_while_alone(), 2, 5, 6, 7, {1: 8, 2: 9}, 10
    )
    file = orders.write()
    monkeypatch.setenv(ORDERS_FD_VARIABLE, str(file))
    assert read_start_orders() == read_start_orders() == orders
    os.close(file)
    assert process_config(orders).opens_guest_while_alone


def stored_process(data: Path, departure: LeaveReason | None, *stores: str) -> Path:
    directory = directory_of(data, 2)
    for store in stores:
        (directory / store).mkdir(parents=True)
    roster = with_active(roster_of(1, shards=1), "n1+2")
    write_roster(
        directory, StoredRoster("c", 2, roster_changes.remove(roster, 2, departure) if departure else roster)
    )
    return directory


def test_the_directory_of_a_drained_process_is_deleted(tmp_path: Path) -> None:
    assert is_member(stored_process(tmp_path, None, "store"))
    assert not is_member(stored_process(tmp_path, LeaveReason.DRAINED))
    assert stored_processes(tmp_path) == [2]
    retire(tmp_path, 2)
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    ("departure", "stores"),
    [(None, ["store"]), (LeaveReason.LOST, ["store"]), (LeaveReason.DRAINED, ["store", "store.removed.7"])],
)
def test_a_directory_that_may_have_the_only_copy_is_kept(
    tmp_path: Path, departure: LeaveReason | None, stores: list[str]
) -> None:
    for count in (1, 2):
        stored_process(tmp_path, departure, *stores)
        retire(tmp_path, 2)
        assert (tmp_path / f"warren.process-2.removed.{count}/store").is_dir()
    assert stored_processes(tmp_path) == []


def test_two_nodes_that_do_not_listen_yet_cannot_claim_one_port(tmp_path: Path) -> None:
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        config = config_of(tmp_path, amqp=str(reserved.getsockname()[1]))
        (claim,) = claim_ports(config, [])
        with claim, pytest.raises(StartupError, match=r"\(amqp\): the port is in use"):
            claim_ports(config, [])


def test_a_process_that_keeps_ending_is_given_up(tmp_path: Path) -> None:
    child = Child(config_of(tmp_path), 2)
    assert [child.back_off(1.0) for _ in range(RESTARTS_MAX + 1)] == [True] * RESTARTS_MAX + [False]
    assert child.back_off(STABLE_S)
