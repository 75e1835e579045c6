"""What the files of a RabbitMQ cluster become."""

import socket

import pytest

from cluster.roster import Formation
from node.config.settings import Config, ConfigError
from node.storage.data_directory import claim
from tests.runtime.rabbitmq_compat.conftest import Container

COOKIE = {"RABBITMQ_ERLANG_COOKIE": "ACOOKIETHATISLONGENOUGH"}
BACKEND = "cluster_formation.peer_discovery_backend = {}\n"
K8S = BACKEND.format("k8s")
SIZE = "cluster_formation.target_cluster_size_hint = {}\n"
DNS = BACKEND.format("rabbit_peer_discovery_dns") + "cluster_formation.dns.hostname = all\n"
THREE = "a=a:25672,b=b:25672,c=c:25672"


@pytest.fixture(autouse=True)
def _host_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: "b")
    monkeypatch.setattr(socket, "getfqdn", lambda: "b")


def listing(*hosts: str) -> str:
    return "".join(
        f"cluster_formation.classic_config.nodes.{n} = rabbit@{host}\n" for n, host in enumerate(hosts)
    )


def peers_of(config: Config) -> str:
    return ",".join(f"{name}={address}" for name, address in config.peers)


def become_member(config: Config) -> None:
    directory = claim(config)
    directory.write_identity("id", Formation((config.name,), 1, 3))
    directory.close()


@pytest.mark.parametrize("hosts", ["abc", "ac", "cbab", "ABC"])
def test_list_and_the_node_itself_are_the_peers(container: Container, hosts: str) -> None:
    config = container.load(listing(*hosts), **COOKIE)
    assert (config.name, peers_of(config), str(config.cluster)) == ("b", THREE, "0.0.0.0:25672")
    assert not any("no effect" in note for note in config.notes)


@pytest.mark.parametrize("term", ["{['rabbit@a', 'rabbit@b', rabbit@c], disc}", "['rabbit@a', 'rabbit@c']"])
def test_list_in_erlang_terms(container: Container, term: str) -> None:
    container.write("etc/rabbitmq/rabbitmq.config", f"[{{rabbit, [{{cluster_nodes, {term}}}]}}].")
    assert peers_of(container.load(**COOKIE)) == THREE


def test_domains_stay_in_the_names_only_where_they_tell_nodes_apart(container: Container) -> None:
    assert peers_of(container.load(listing("a.x", "b.x"), **COOKIE)) == "a=a.x:25672,b=b.x:25672"
    config = container.load(listing("mq.east", "mq.west"), RABBITMQ_NODENAME="rabbit@mq.west")
    assert (config.name, peers_of(config)) == ("mq.west", "mq.east=mq.east:25672,mq.west=mq.west:25672")


@pytest.mark.parametrize(
    "conf", [BACKEND.format("classic_config"), listing("b"), BACKEND.format("dns"), K8S + SIZE.format(1)]
)
def test_files_that_name_no_other_node_mean_one_node(container: Container, conf: str) -> None:
    config = container.load(conf)
    assert (config.name, config.peers, config.seeds, config.cluster_secret) == ("n1", (), (), "")


@pytest.mark.parametrize(
    ("conf", "variables", "advice"),
    [
        (BACKEND.format("consul"), COOKIE, "through consul: set WARREN_NAME, WARREN_PEERS"),
        (BACKEND.format("rabbit_peer_discovery_aws"), COOKIE, "WARREN_PEERS"),
        ("", {"RABBITMQ_CLUSTER_NODE_NAME": "rabbit@a"}, "WARREN_PEERS"),
        ("", {"JOIN_CLUSTER_HOST": "a"}, "WARREN_PEERS"),
        (SIZE.format(3), COOKIE, "WARREN_PEERS"),
        (K8S, COOKIE, "no pod of a StatefulSet"),
        (listing("a", "b"), {}, "the same RABBITMQ_ERLANG_COOKIE"),
        (DNS, {}, "the same RABBITMQ_ERLANG_COOKIE"),
        (listing("a") + "cluster_formation.classic_config.nodes.9 = hare@a\n", COOKIE, "on one host"),
        (listing("a", "b"), COOKIE | {"WARREN_NAME": "n2"}, "take this node for 'b'"),
        (listing("a"), COOKIE | {"RABBITMQ_SERVER_START_ARGS": "-proto_dist inet_tls"}, "CERTIFICATE_FILE"),
    ],
)
def test_blank_node_stops_if_it_cannot_form_the_cluster(
    container: Container, conf: str, variables: dict[str, str], advice: str
) -> None:
    with pytest.raises(ConfigError, match=advice):
        container.load(conf, **variables)


def test_blank_node_stops_if_only_an_unread_file_names_its_cluster(container: Container) -> None:
    container.write("etc/rabbitmq/rabbitmq-env.conf", "CONFIG_FILE=/config/mq\n")
    container.write("config/mq.conf", "heartbeat = 30\n")
    assert container.load(**COOKIE).peers == ()
    file = container.write("config/mq.conf", listing(*"abc"))
    with pytest.raises(ConfigError, match="RABBITMQ_CONFIG_FILE names it"):
        container.load()
    assert peers_of(container.load(RABBITMQ_CONFIG_FILE=str(file))) == THREE


def test_member_starts_even_then_and_knows_what_asks_for_more(container: Container) -> None:
    become_member(container.load())
    config = container.load(BACKEND.format("consul"))
    assert config.formation.wanted_by == "cluster_formation.peer_discovery_backend"
    assert any("WARREN_PEERS" in note for note in config.notes)


def test_member_keeps_its_name_and_takes_the_list_for_seeds(container: Container) -> None:
    become_member(container.load())
    config = container.load(listing(*"abc") + SIZE.format(3), **COOKIE)
    assert config.target_cluster_size == 0
    assert (config.name, config.peers, [each.host for each in config.seeds]) == ("n1", (), ["a", "c"])
    assert str(config.advertise) == "b:25672"


def test_own_peers_go_first_and_empty_ones_do_not(container: Container) -> None:
    assert peers_of(container.load(listing(*"abc"), WARREN_PEERS="", **COOKIE)) == THREE
    config = container.load(WARREN_PEERS="n1=x:1,n2=y:1", WARREN_CLUSTER_SECRET="s" * 16)
    assert (peers_of(config), config.cluster.port) == ("n1=x:1,n2=y:1", 7672)


def test_cookie_gives_the_same_secret_from_each_place(container: Container) -> None:
    container.write("var/lib/rabbitmq/.erlang.cookie", "crumbs\n")
    from_file = container.load(listing("a"))
    container.write("var/lib/rabbitmq/.erlang.cookie", "other")
    other = container.load()
    from_flag = container.load(RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+S 2 -setcookie crumbs")
    from_variable = container.load(RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="", RABBITMQ_ERLANG_COOKIE="crumbs")
    assert from_file.cluster_secret == from_flag.cluster_secret == from_variable.cluster_secret
    assert from_file.cluster_secret != other.cluster_secret
    assert from_file.formation.has_short_cookie


def test_single_node_opens_its_port_only_for_a_long_cookie(container: Container) -> None:
    assert container.load(RABBITMQ_ERLANG_COOKIE="crumbs").cluster_secret == ""
    assert container.load(**COOKIE).cluster_secret


@pytest.mark.parametrize(
    ("conf", "pod", "founders", "seeds"),
    [
        (SIZE.format(3), "mq-1", "012", "34"),
        (SIZE.format(3), "mq-7", "012", "34"),
        ("", "mq-0", "0", "12"),
        ("cluster_formation.k8s.ordinal_start = 1\n", "mq-2", "1", "23"),
    ],
)
def test_first_pods_are_the_founders(
    container: Container, conf: str, pod: str, founders: str, seeds: str
) -> None:
    config = container.load(K8S + conf, RABBITMQ_NODENAME=f"rabbit@{pod}.all.shop", **COOKIE)
    assert peers_of(config) == ",".join(f"mq-{each}=mq-{each}.all.shop:25672" for each in founders)
    assert [each.host for each in config.seeds] == [f"mq-{each}.all.shop" for each in seeds]
    assert (config.name, config.may_bootstrap) == (pod, pod[-1] in founders)


def test_pods_that_may_not_exist_are_looked_up_by_their_full_names(
    container: Container, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket, "getfqdn", lambda: "mq-0.all.shop.svc.cluster.local")
    config = container.load(K8S, RABBITMQ_NODENAME="rabbit@mq-0.all.shop", **COOKIE)
    assert [each.host for each in config.seeds] == [f"mq-{each}.all.shop.svc.cluster.local" for each in "12"]


def test_pod_whose_node_is_named_by_its_address(
    container: Container, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: "mq-1")
    config = container.load(
        K8S, RABBITMQ_NODENAME="rabbit@10.0.0.7", K8S_HOSTNAME_SUFFIX=".all.shop", **COOKIE
    )
    assert (config.name, peers_of(config)) == ("mq-1", "mq-0=mq-0.all.shop:25672")


def test_pods_that_may_not_exist_are_asked_for_by_their_full_names(
    container: Container, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket, "getfqdn", lambda: "mq-0.all.shop.svc.cluster.local")
    config = container.load(K8S, RABBITMQ_NODENAME="rabbit@mq-0.all.shop", **COOKIE)
    assert config.seeds[0].host == "mq-1.all.shop.svc.cluster.local"


def test_dns_name_is_the_seed_and_a_member_elects_nobody(container: Container) -> None:
    config = container.load(DNS + SIZE.format(5), RABBITMQ_DIST_PORT="35672", **COOKIE)
    assert (config.name, str(config.seeds[0]), config.formation.electors) == ("b", "all:35672", 5)
    become_member(config)
    config = container.load(RABBITMQ_NODENAME="rabbit@another-container")
    assert (config.name, config.may_bootstrap) == ("b", False)
