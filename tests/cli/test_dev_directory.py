"""The names, ports and settings that `warren dev` gives its nodes."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.membership import roster_changes
from cluster.membership.placement import first_roster
from cluster.roster import LeaveReason, Profile
from node.cli.dev.directory import DevDirectory, Ports
from node.cli.dev.sites import FIRST_SITE, NODES_MAX, SECOND_SITE, default_site, normalize_primary_urls
from node.config.model import PROCESSES_MAX
from node.config.settings import ConfigError, load
from node.storage.roster_file import StoredRoster, write_roster

PORTS = Ports(5672, 15672, 7672, has_tls=False, optional={"mqtt": 1883})


def test_no_two_nodes_share_a_port() -> None:
    ports = Ports(5672, 15672, 7672, has_tls=True, optional={"mqtt": 1883, "web_mqtt": 8083})
    taken = [
        each.rpartition(":")[2] for number in range(1, 100) for each in ports.listeners(f"n{number}").values()
    ]
    assert len(taken) == len(set(taken))


def test_ports_for_mqtt_that_run_into_others_are_refused() -> None:
    ports = Ports(5672, 15672, 7672, has_tls=False, optional={"web_mqtt": 15675})
    ports.check_distinct(["n1", "n2", "n3"])
    with pytest.raises(ConfigError, match="port 15675 would be both web_mqtt of n1 and http of n4"):
        ports.check_distinct(["n1", "n2", "n3", "n4"])


def test_the_first_ports_follow_from_the_file_of_any_node(tmp_path: Path) -> None:
    directory = DevDirectory(tmp_path)
    directory.make_secret()
    for name in ("n1", "n10", "n21", "n45"):
        directory.write_config(name, PORTS, founders=["n1"], members=["n1", name])
        assert Ports.of(load(directory.config_file(name), {})) == PORTS
    assert directory.names() == ["n1", "n10", "n21", "n45"]


def test_a_name_stays_used_when_the_folder_of_a_drained_node_is_deleted(tmp_path: Path) -> None:
    directory = DevDirectory(tmp_path)
    for name in ("n1", "n2"):
        directory.write_config(name, PORTS, founders=["n1"], members=["n1", "n2"])
    roster = roster_changes.admit(first_roster([Profile("n1")], shards=1, replicas=1), Profile("n2"), [1])
    write_roster(
        tmp_path / "n1", StoredRoster("cluster", 1, roster_changes.remove(roster, 2, LeaveReason.DRAINED))
    )
    shutil.rmtree(tmp_path / "n2")
    assert directory.members() == ["n1"]
    assert [directory.claim_name(), directory.claim_name()] == ["n3", "n4"]


def test_a_node_that_has_yet_to_join_founds_no_cluster(tmp_path: Path) -> None:
    directory = DevDirectory(tmp_path)
    directory.make_secret()
    directory.write_config("n2", PORTS, founders=["n1"], members=["n1"])
    assert [seed.port for seed in load(directory.config_file("n2"), {}).seeds] == [PORTS.cluster]


def test_the_number_of_processes_is_kept_in_the_files(tmp_path: Path) -> None:
    directory = DevDirectory(tmp_path)
    assert directory.processes() == 1
    directory.write_config("n1", PORTS, founders=["n1"], members=["n1"], processes=3)
    assert directory.processes() == 3
    directory.write_config("n1", PORTS, founders=["n1"], members=["n1"])
    assert "processes" not in directory.config_file("n1").read_text().replace(str(tmp_path), "")


def test_a_standby_takes_the_other_site_also_on_the_way_back() -> None:
    urls = ("", "127.0.0.1:15672", "https://anna:pw@east:15772", "localhost:15772", "https://localhost:15771")
    sites = [default_site(normalize_primary_urls(url)) for url in urls]
    assert sites == [FIRST_SITE, SECOND_SITE, SECOND_SITE, FIRST_SITE, FIRST_SITE]


def test_the_two_sites_share_no_port() -> None:
    taken = []
    for site in (FIRST_SITE, SECOND_SITE):
        ports = Ports(site.amqp_port, site.http_port, site.cluster_port, has_tls=True, optional={})
        for number in range(NODES_MAX):
            taken += [int(each.rpartition(":")[2]) for each in ports.listeners(f"n{number + 1}").values()]
            taken += [site.cluster_port + number + 100 * process for process in range(1, PROCESSES_MAX)]
    assert len(taken) == len(set(taken))


def test_the_primary_is_kept_in_files_that_others_cannot_read(tmp_path: Path) -> None:
    directory, url = DevDirectory(tmp_path), normalize_primary_urls("127.0.0.1:15672")
    directory.write_config("n1", PORTS, founders=["n1"], members=["n1"], standby_of=url)
    assert directory.standby_of() == "http://guest:guest@127.0.0.1:15672"
    assert directory.config_file("n1").stat().st_mode & 0o077 == 0


def test_a_bad_primary_is_refused_without_its_password() -> None:
    with pytest.raises(ConfigError, match="--standby-of: must begin with https") as refusal:
        normalize_primary_urls("anna:sesame@east.example.com:15672")
    assert "sesame" not in str(refusal.value)


def test_a_file_with_the_keys_of_release_1_2_loads(tmp_path: Path) -> None:
    """`--restart` and `--add` take the file as it is stored."""
    directory = DevDirectory(tmp_path)
    directory.make_secret()
    directory.write_config("n1", replace(PORTS, has_tls=True), founders=["n1"], members=["n1"])
    file = directory.config_file("n1")
    written = load(file, {})
    file.write_text(file.read_text().replace("_ca_file = ", "_authority_file = "))
    assert load(directory.updated_config_file("n1"), {}) == written
