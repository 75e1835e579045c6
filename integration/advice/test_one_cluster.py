"""Advice that leaves the members as they are. All of it is followed on one cluster, whose flows must go on."""

import json
import os
import shlex
import signal
from pathlib import Path
from urllib.parse import quote

import pika
import pytest

from integration.advice.in_use import LOGIN
from integration.advice.operator import Operator, follows, url_of
from integration.harness import HOST, READY_S_MAX, Cluster, claim_ports, wait_for
from node.storage.pid_file import read_pid

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

ODD = "-it's `$(odd)` *"
QUEUE_ITEMS = ("dead-letters", "redelivery", "streams")


def settings_of_queues(operator: Operator) -> dict[tuple[str, str], dict[str, object]]:
    queues = operator.cluster.node.api("GET", "queues")
    return {(each["vhost"], each["name"]): each["effective_policy_definition"] for each in queues}


@follows(
    "node/management/doctor/queue_advice.py: queues declare {}",
    "node/management/effects/remedies.py: policies set {}",
)
def test_doctor_gives_queues_what_they_lack(operator: Operator) -> None:
    cluster, vhost = operator.cluster, quote(ODD, safe="")
    cluster.node.api("PUT", f"vhosts/{vhost}", {})
    cluster.node.api("PUT", f"policies/{vhost}/all", {"pattern": "", "definition": {"message-ttl": 900_000}})
    cluster.declare(ODD, vhost=ODD)
    before, printed = settings_of_queues(operator), operator.doctor(*QUEUE_ITEMS)
    for command in operator.take(printed, "{}"):
        operator.run(command)
        if "--dry-run" in command:
            operator.run(command.replace(" --dry-run", ""))
    assert operator.doctor(*QUEUE_ITEMS) == ""
    after = settings_of_queues(operator)
    assert [name for name in before if not before[name].items() <= after[name].items()] == []
    assert "message-ttl" not in after[ODD, "dead-letters"]
    with cluster.channel() as channel:
        channel.basic_publish("", "shovelled", b"bad")
        channel.basic_reject(channel.basic_get("shovelled")[0].delivery_tag, requeue=False)
        assert wait_for(lambda: channel.basic_get("dead-letters", auto_ack=True)[2], READY_S_MAX) == b"bad"


@follows()
def test_hidden_policy_is_joined_with_those_of_a_retry_loop(operator: Operator) -> None:
    change = "policies set unhurried ^orders max-unacked=500 --priority=-9"
    operator.follow(operator.run(change), "policies set")
    assert "warning" not in operator.run(change)
    after = settings_of_queues(operator)
    assert {after["/", name]["max-unacked"] for name in ("orders", "orders.wait", "orders.urgent")} == {500}


@follows("node/management/effects/remedies.py: queues change {}")
def test_overridden_value_is_lifted_for_one_queue(operator: Operator) -> None:
    operator.cluster.declare(ODD, {"x-max-length": 10})
    operator.run("policies set cap 'odd|^backlog' max-length=20 --operator")
    change = "policies set roomy odd max-length=30 --priority 50"
    for command in operator.take(operator.run(change), "{}"):
        operator.run(command)
    assert "warning" not in operator.run(change)
    after = settings_of_queues(operator)
    assert (after["/", ODD]["max-length"], after["/", "backlog"]["max-length"]) == (30, 20)


@follows("node/cli/commands/new_links.py: policies set NAME PATTERN {}")
def test_new_upstream_gets_its_policy(operator: Operator) -> None:
    operator.run("exchanges declare weather")
    printed = operator.run(f"links add-upstream --uri amqp:///paris -- {shlex.quote(ODD)}")
    operator.follow(printed, "policies set", NAME="weather", PATTERN="^weather")
    assert wait_for(lambda: "weather" in operator.run("links"), READY_S_MAX)


@follows(
    "node/management/doctor/machines.py: replicas {}",
    "cluster/membership/roster_changes.py: replicas {}",
)
def test_number_of_replicas(operator: Operator) -> None:
    operator.follow(operator.fail("drain n3"), "replicas")
    operator.follow(operator.doctor("nodes"), "replicas")
    assert "number of replicas" not in operator.doctor("nodes")


@follows(
    "node/management/doctor/operations.py: backup TARGET",
    "node/cli/commands/backup.py: backup TARGET",
    "node/cli/commands/backup.py: backup delete TARGET --backup ID",
    "node/cli/commands/backup.py: restore TARGET",
)
def test_backups(operator: Operator) -> None:
    target = str(operator.home / "backups")
    operator.follow(operator.doctor("backups"), "backup", TARGET=target)
    assert wait_for(lambda: not operator.doctor("backups"), READY_S_MAX)
    operator.follow(operator.run_in_terminal("backup take")[1], "backup", "--full", TARGET=target)
    operator.follow(operator.fail("backup info"), "{}", TARGET=target)
    operator.follow(operator.fail("backup check"), "backup verify", TARGET=target)
    operator.follow(operator.fail("backup recover"), "restore", "--data restored", TARGET=target)
    listed = operator.follow(
        operator.fail(f"backup delete {target} --backup 7"), "backup list", f"{target} --json"
    )
    operator.follow(
        operator.fail("backup prune"), "backup delete", TARGET=target, ID=json.loads(listed)[0]["id"]
    )
    assert len(json.loads(operator.run(f"backup list {target} --json"))) == 1


@pytest.mark.long
@follows("node/backup/take.py: backup delete")
def test_backup_of_another_cluster_is_deleted_by_hand(operator: Operator) -> None:
    target = operator.home / "backups"
    with Cluster(operator.home / "other", nodes=1, settings={"shards": 1}, is_relayed=False) as other:
        operator.run(f"backup {target}", WARREN_URL=url_of(other.nodes[0]))
    (foreign,) = json.loads(operator.run(f"backup list {target} --json"))
    printed = operator.run(f"backup {target} --keep 1")
    assert foreign["id"] in operator.follow(printed, "backup list", str(target))
    operator.follow(printed, "backup delete", f"{target} --backup {foreign['id']}")
    assert "another cluster" not in operator.run(f"backup {target} --keep 1")
    operator.run(f"backup verify {target}")


@follows("node/management/effects/settings.py: queues change")
def test_dormant_argument_is_switched_on(operator: Operator) -> None:
    queue = {"name": "old", "vhost": "/", "durable": True, "arguments": {"x-delivery-rate": "9/s"}}
    export = {"product_name": "Warren", "product_version": "1.0.0", "queues": [queue]}
    operator.cluster.node.api("POST", "definitions", export)
    operator.follow(operator.run("queues show old"), "queues change", "old x-delivery-rate=9/s")
    assert "dormant" not in operator.run("queues show old")


@follows("node/cli/commands/message_ops.py: move --to QUEUE")
def test_what_a_redrive_leaves_is_moved(operator: Operator) -> None:
    for name in ("failed", "rescued"):
        operator.cluster.declare(name)
    operator.run("publish failed stray")
    printed = operator.run("redrive failed --all", succeeds=None)
    operator.follow(printed, "move", "failed --all", QUEUE="rescued")
    assert "warren move" not in operator.run("redrive failed --all", succeeds=None)
    assert "stray" in operator.run("get rescued --ack")


@follows(
    "node/management/doctor/security.py: users add",
    "node/management/doctor/security.py: permissions set",
    "node/management/doctor/security.py: permissions set",
    "node/management/doctor/security.py: limits set max-connections=1000 --vhost NAME",
)
def test_users_of_applications(operator: Operator) -> None:
    with pika.BlockingConnection(pika.URLParameters(operator.cluster.node.url)):
        printed = operator.doctor("users")
    operator.follow(operator.follow(printed, "users add", "mailer --password secret"), "permissions set")
    operator.follow(operator.fail("users add mailer --password secret"), "users change")
    operator.follow(printed, "permissions set", "mailer --read ^mail")
    for vhost in ("/", "paris"):
        operator.follow(
            printed, "permissions set", f"{LOGIN[0]} --vhost {vhost} --configure '^[^$]' --write .* --read .*"
        )
        operator.follow(printed, "limits set", NAME=vhost)
    assert operator.doctor("users") == ""


@follows("node/management/doctor/security.py: users change guest")
def test_guest_stays_for_its_links(operator: Operator) -> None:
    printed, other = operator.doctor("guest"), url_of(operator.cluster.node, "guest:other")
    assert "users delete" not in printed
    operator.follow(printed, "users change", "--password other")
    try:
        assert "\nguest:" not in operator.run("doctor", succeeds=None, WARREN_URL=other)
        operator.cluster.check_flows()
    finally:
        operator.run("users change guest --password guest", WARREN_URL=other)


@follows()
def test_protected_user(operator: Operator) -> None:
    operator.run("users add sealed --password secret --tag protected")
    operator.follow(operator.fail("users delete sealed"), "users", "delete sealed --force")
    assert "sealed" not in operator.run("users")


@follows(
    "node/cli/commands/context.py: context add NAME --url URL",
    "node/cli/commands/context.py: context use {}",
    "node/cli/contexts.py: context add",
    "node/cli/contexts.py: context add {}",
    "node/cli/contexts.py: context use",
    "node/cli/api_client.py: context add",
)
def test_contexts(operator: Operator) -> None:
    url = operator.variables.pop("WARREN_URL")
    empty, missing = operator.run("context"), operator.fail("queues --context live")
    operator.follow(operator.follow(empty, "context add", NAME="test", URL=url), "context use")
    operator.follow(missing, "context add", f"live --url {url.replace(':guest@', ':wrong@')}")
    operator.follow(operator.fail("queues --context live"), "context add", f"live --url {url}")
    next(operator.home.rglob("live.*")).write_text("{")
    operator.follow(operator.fail("queues --context live"), "context add", f"--url {url}")
    next(operator.home.rglob("current-context")).write_bytes(b"\xff\xfe\x00")
    operator.follow(operator.fail("queues"), "context use", "live")
    assert "orders" in operator.run("queues")


@follows(
    "node/cli/commands/messages.py: queues declare",
    "node/management/api/resources/messages/keys.py: queues keys",
    "node/backup/keys.py: keygen",
    "node/config/model.py: certs",
)
def test_refused_command_works_after_its_hint(operator: Operator) -> None:
    operator.follow(operator.fail("publish fresh hello"), "queues declare", "fresh")
    operator.run("publish fresh hello")
    operator.follow(operator.fail("queues keys fresh"), "queues keys", "fresh --by header:customer")
    check = "serve --check --data checked --amqps 127.0.0.1:5671"
    operator.follow(operator.fail(check), "certs", "n1 --hosts localhost")
    operator.run(f"{check} --tls-certificate-file certs/n1.pem --tls-key-file certs/n1.key")
    operator.follow(operator.fail(f"backup sealed --recipient age1{58 * 'q'}"), "keygen", "key")


@follows("node/cli/parser.py: {} {}")
def test_mistyped_command_is_named(operator: Operator) -> None:
    assert "orders" in operator.follow(operator.fail("qeues"), "queues")


@pytest.mark.long
@follows(
    "node/cli/dev/command.py: dev",
    "node/cli/dev/welcome.py: queues declare hello",
    "node/cli/dev/welcome.py: publish hello hi",
    "node/cli/dev/welcome.py: get hello --ack",
    "node/cli/dev/welcome.py: dev --add --data {}",
    "node/cli/dev/welcome.py: serve --config {}",
)
def test_development_cluster(operator: Operator) -> None:
    lock, port = claim_ports(2)
    operator.variables["WARREN_SHARDS"] = "2"
    flags = f"--nodes 1 --amqp-port {port} --http-port {port + 1000} --cluster-port {port + 2000}"
    (dev,) = operator.take(operator.fail("dev --add"), "dev")
    with lock, operator.start(f"{dev} {flags}", until="Ctrl-C ends") as welcome:
        for start in ("queues declare", "publish", "get", "status", "dev --add"):
            operator.follow(welcome, start)
        os.kill(pid := read_pid(operator.home / "warren-data/n1"), signal.SIGKILL)
        assert wait_for(lambda: not Path(f"/proc/{pid}").exists(), READY_S_MAX)
        (serve,) = operator.take(welcome, "serve")
        with operator.start(serve, until="serves AMQP"):
            operator.follow(welcome, "publish")


@pytest.mark.long
@follows(
    "node/cli/dev/welcome.py: queues declare hello --url {}",
    "node/cli/dev/welcome.py: publish hello hi --url {}",
    "node/cli/dev/welcome.py: standby promote",
    "node/cli/dev/welcome.py: get hello --ack",
    "node/cli/dev/welcome.py: {} --url http://{}",
)
def test_development_standby(operator: Operator) -> None:
    operator.variables["WARREN_SHARDS"] = "2"
    del operator.variables["WARREN_URL"]
    lock, port = claim_ports(2)
    east, west = (
        f"dev --nodes 1 --data {name} --amqp-port {at} --http-port {at + 1000} --cluster-port {at + 2000}"
        for name, at in (("east", port), ("west", port + 1))
    )
    standby = f"{west} --standby-of http://guest:guest@{HOST}:{port + 1000}"
    with (
        lock,
        operator.start(east, until="Ctrl-C ends"),
        operator.start(standby, until="Ctrl-C ends") as welcome,
    ):
        for start in ("queues declare", "publish", "standby status", "standby promote"):
            operator.follow(welcome, start)
        assert "hi" in operator.follow(welcome, "get")
