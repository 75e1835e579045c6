"""What a node claims before it serves, and the one line where it cannot."""

import fcntl
import os
import socket
from pathlib import Path

import pytest

from cluster.roster import Formation
from node.config.addresses import Address
from node.config.settings import Config, load
from node.net.sockets import listen
from node.storage.data_directory import StartupError, claim, is_running, stored_cluster_id
from node.storage.pid_file import read_pid

FORMATION = Formation(("n1",), 16, 3)


def config(path: Path, **flags: str) -> Config:
    return load(None, {"data": str(path / "data"), **flags})


def bootstrapped(settings: Config) -> None:
    """A start that founds a cluster, and its end."""
    directory = claim(settings)
    directory.write_identity("c1", FORMATION)
    directory.close()


def refusal(settings: Config) -> str:
    with pytest.raises(StartupError) as caught:
        claim(settings).close()
    assert "\n" not in str(caught.value)
    return str(caught.value)


def test_directory_is_claimed_and_given_back(tmp_path: Path) -> None:
    settings = config(tmp_path)
    directory = claim(settings)
    assert read_pid(settings.data) == os.getpid()
    assert is_running(settings.data)
    directory.close()
    assert not is_running(settings.data)
    assert read_pid(settings.data) is None
    claim(settings).close()


def test_start_waits_for_a_check_of_the_lock_but_not_for_an_owner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = config(tmp_path)
    bootstrapped(settings)
    with (settings.data / "warren.lock").open() as other:
        monkeypatch.setattr("time.sleep", lambda _: fcntl.flock(other, fcntl.LOCK_UN))
        fcntl.flock(other, fcntl.LOCK_EX)
        assert "is in use" in refusal(settings)
        fcntl.flock(other, fcntl.LOCK_SH)  # as in the middle of `is_running`
        directory = claim(settings)
        assert is_running(settings.data)
        directory.close()


def test_start_gives_up_on_a_check_that_never_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = config(tmp_path)
    bootstrapped(settings)
    monkeypatch.setattr("time.sleep", lambda _: None)
    with (settings.data / "warren.lock").open() as other:
        fcntl.flock(other, fcntl.LOCK_SH)
        assert "is in use" in refusal(settings)


def test_free_space_that_the_disk_can_never_have_is_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The node starts, so that consumers get their messages, but every publisher waits for ever."""
    settings = config(tmp_path, disk_free_bytes_min="900T", store_size_bytes_max="999T")
    claim(settings).close()
    (text,) = caplog.messages
    assert text.startswith(
        f"disk_free_bytes_min is {settings.disk_free_bytes_min >> 20} MiB, but the entire disk"
    )
    assert text.endswith("set it lower, otherwise publishers wait for ever")


def test_directory_in_use_is_refused(tmp_path: Path) -> None:
    directory = claim(config(tmp_path))
    assert refusal(config(tmp_path)) == f"data directory {tmp_path}/data is in use by process {os.getpid()}"
    directory.close()


def test_directory_of_another_cluster_is_refused(tmp_path: Path) -> None:
    bootstrapped(config(tmp_path))
    assert refusal(config(tmp_path, cluster_name="other")) == (
        f"data directory {tmp_path}/data belongs to node 'n1' of cluster "
        "'warren', not to node 'n1' of cluster 'other': correct the setting data, name or cluster_name"
    )


def test_node_is_renamed_only_if_it_names_its_former_name(tmp_path: Path) -> None:
    """Its store keeps the first name through every rename."""
    bootstrapped(config(tmp_path))
    assert refusal(config(tmp_path, name="a")).endswith("to rename the node, set former_name to n1")
    assert "belongs to node 'n1'" in refusal(config(tmp_path, name="a", former_name="n2"))
    bootstrapped(config(tmp_path, name="a", former_name="n1"))
    bootstrapped(config(tmp_path, name="b", former_name="a"))
    directory = claim(config(tmp_path, name="b"))
    assert (directory.identity.name, directory.identity.store_name) == ("b", "n1")
    directory.close()
    assert "belongs to node 'b'" in refusal(config(tmp_path))


def test_directory_with_something_else_is_refused(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "holiday.jpg").touch()
    assert "holds other files (holiday.jpg)" in refusal(config(tmp_path))


def test_directory_with_a_damaged_identity_gets_a_new_one(tmp_path: Path) -> None:
    """The store knows the cluster and the node as well, and refuses another one."""
    bootstrapped(config(tmp_path))
    (tmp_path / "data" / "identity.json").write_text("{")
    bootstrapped(config(tmp_path))
    assert "belongs to node 'n1'" in refusal(config(tmp_path, cluster_name="other"))


def test_directory_of_a_node_that_found_no_cluster_belongs_to_nobody(tmp_path: Path) -> None:
    """What it waited for was perhaps a mistake in the configuration."""
    claim(config(tmp_path)).close()
    claim(config(tmp_path, cluster_name="other")).close()


def test_stored_formation_wins_over_the_settings(tmp_path: Path) -> None:
    bootstrapped(config(tmp_path))
    three = {"peers": "n1=h:1,n2=h:2,n3=h:3", "cluster_secret": "0123456789abcdef"}
    directory = claim(config(tmp_path, shards="4", replicas="1", **three))
    identity = directory.identity
    assert (identity.nodes, identity.shards, identity.replicas) == (["n1"], 16, 3)
    directory.close()


def test_directory_that_cannot_be_made_is_refused(tmp_path: Path) -> None:
    (tmp_path / "data").touch()
    assert refusal(config(tmp_path)) == f"data directory {tmp_path}/data: File exists"


def test_full_disk_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_file: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    assert refusal(config(tmp_path)) == f"data directory {tmp_path}/data: no space left on the disk"


def test_member_claims_its_directory_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It does without a pid file, and keeps the identity that it has."""

    def fail(_file: int) -> None:
        raise OSError(28, "No space left on device")

    bootstrapped(config(tmp_path))
    monkeypatch.setattr(os, "fsync", fail)
    directory = claim(config(tmp_path))
    directory.write_identity("c2", FORMATION)
    assert (read_pid(directory.path), stored_cluster_id(directory.path)) == (None, "c1")
    directory.close()


def test_identity_of_a_later_format_is_refused_and_kept(tmp_path: Path) -> None:
    """It is not taken for a damaged one, which would be rewritten."""
    bootstrapped(config(tmp_path))
    (tmp_path / "data" / "identity.json").write_text('{"format": 2}')
    assert "has format 2, this program knows 1" in refusal(config(tmp_path))


def test_port_in_use_is_named() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(StartupError) as caught:
            listen(Address("127.0.0.1", port), "amqp")
    assert str(caught.value) == f"cannot listen on 127.0.0.1:{port} (amqp): the port is in use"


def test_strange_address_is_named() -> None:
    with pytest.raises(
        StartupError, match=r"cannot listen on 192\.0\.2\.1:1 \(http\): this machine has no such address"
    ):
        listen(Address("192.0.2.1", 1), "http")


def test_listen_opens_each_address_of_a_host(monkeypatch: pytest.MonkeyPatch) -> None:
    """`localhost` means 127.0.0.1 and ::1. Addresses that this machine does not have are left out."""

    def resolve(host: str, port: int, **_: object) -> list[tuple[int, int, int, str, tuple[str, int]]]:
        hosts = ("127.0.0.1", "127.0.0.2", "192.0.2.1")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (each, port)) for each in hosts]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    opened = listen(Address("somewhere", 0), "amqp")
    try:
        assert [each.getsockname()[0] for each in opened] == ["127.0.0.1", "127.0.0.2"]
    finally:
        for each in opened:
            each.close()
