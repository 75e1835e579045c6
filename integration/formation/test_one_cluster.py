"""The files of a RabbitMQ cluster give one broker, or none."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration import fork_server
from integration.formation.site import DNS, K8S, Container, Site, hint, listing
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.failover_scenario import confirming, declare, drain, send
from tests.management.advice import advice_of


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Site(tmp_path) as made:
        yield made


def send_one_at_each(site: Site) -> list[str]:
    site.wait_ready()
    for each in site.containers:
        with each.connect() as connection:
            channel = confirming(connection)
            declare(channel, "orders")
            send(channel, "orders", each.name)
    return [each.name for each in site.containers]


def take_all(container: Container) -> list[str]:
    with container.connect() as connection:
        return sorted(drain(connection.channel(), "orders"))


def wait_until_all_vote(container: Container) -> None:
    def votes() -> list[int]:
        return [each["votes"] for each in container.get("/status")["members"]]

    assert wait_for(lambda: votes() == [2, 2, 2], READY_S_MAX), votes()


@pytest.mark.parametrize("backend", ["list", "dns", "k8s", "k8s-without-size"])
def test_each_back_end_forms_one_cluster(site: Site, backend: str) -> None:
    site.start({"list": listing(site.containers), "dns": DNS, "k8s": K8S + hint(3)}.get(backend, K8S))
    sent = send_one_at_each(site)
    assert take_all(site.containers[2]) == sent
    members = site.containers[0].get("/status")["members"]
    assert sorted(each["name"] for each in members) == sent


@pytest.mark.parametrize("times", [1, 2])
def test_first_node_that_names_no_other_finds_them_again_without_its_disk(site: Site, times: int) -> None:
    first, *others = site.containers
    first.start()
    for each in others:
        each.conf = listing([first])
        each.start()
    sent = send_one_at_each(site)
    for _ in range(times):
        wait_until_all_vote(first)
        first.wipe()
        first.start()
        site.wait_ready()
    assert take_all(first) == sent


def test_nodes_with_different_lists_form_nothing_and_say_why(site: Site) -> None:
    for each, other in zip(site.containers, [*site.containers[1:], site.containers[0]], strict=True):
        each.conf = listing([other])
        each.start()
    for each in site.containers:
        each.wait_logged("waits for all nodes")
    assert wait_for(lambda: "give all nodes the same list" in site.logs(), READY_S_MAX), site.logs()
    assert [each.cluster_id for each in site.containers] == [""] * 3


def test_only_the_node_that_has_the_dns_name_founds(site: Site) -> None:
    first, second, third = site.containers
    second.see([])
    second.conf = first.conf = third.conf = DNS + hint(1)
    second.variables["WARREN_BOOTSTRAP_WAIT_MS"] = "0"
    second.start()
    second.wait_logged("has no address in DNS")
    for each in site.containers:
        each.see([first])
    first.start()
    third.start()
    sent = send_one_at_each(site)
    assert take_all(second) == sent


def test_ignored_key_is_logged_at_any_level(site: Site) -> None:
    node = site.containers[0]
    node.conf = "log.console.level = error\ncluster_partition_handling = autoheal\n"
    node.start()
    node.wait_logged("no effect in Warren: cluster_partition_handling")


def test_doctor_finds_a_short_cookie(site: Site) -> None:
    for each in site.containers:
        each.variables["RABBITMQ_ERLANG_COOKIE"] = "crumbs"
    site.start(listing(site.containers))
    site.wait_ready()
    said = fork_server.run(["doctor", "--url", site.containers[0].url], READY_S_MAX).stdout
    assert "cookie is so short" in " ".join(said.split())
    assert "crumbs" not in said + site.logs()


def test_nodes_that_were_split_join_without_a_loss_by_the_steps_of_their_alarm(site: Site) -> None:
    kept, *others = site.containers
    for each in site.containers:
        each.variables["WARREN_BOOTSTRAP_WAIT_MS"] = "0"
    site.start("")
    sent = send_one_at_each(site)
    assert len({each.cluster_id for each in site.containers}) == 3
    for each in site.containers:
        each.kill()
    site.start(listing(site.containers))
    site.wait_ready()

    def alarm() -> str | None:
        alarms = kept.get("/status")["alarms"]
        return next((each["text"] for each in alarms if each["name"] == "split_cluster"), None)

    with advice_of("split_cluster", alarm, lambda holds: wait_for(holds, READY_S_MAX)) as text:
        (command,) = re.findall(r"`warren (.*?)`", text)
        for each in others:
            words = [*command.replace("URL", each.url).split(), "--settle", "1s", "--url", kept.url]
            done = fork_server.run(words, 2 * READY_S_MAX)
            assert done.returncode == 0, done.stdout + done.stderr
        for each in others:
            each.wipe()
        for each in others:
            each.start()
        site.wait_ready()
    assert take_all(others[1]) == sent
