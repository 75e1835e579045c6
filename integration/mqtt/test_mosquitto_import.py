"""`warren mqtt import` of files that mosquitto_passwd has written, beside a real Mosquitto with the same files."""

import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.mqtt.cluster import MqttCluster, port
from integration.mqtt.raw_client import RawClient
from tests.protocols.mqtt import client as wire

MOSQUITTO = shutil.which("mosquitto") or shutil.which("mosquitto", path="/usr/sbin")
pytestmark = pytest.mark.skipif(not MOSQUITTO, reason="mosquitto is not installed")

PASSWORDS = {"mq-all": "root", "mq-ann": "pä ss:word", "mq-ann.lee": "x" * 200, "mq-b+b": "b", "mq-none": "n"}
HASHES = (["-H", "sha512-pbkdf2"], ["-H", "sha512"], ["-I", "20000"], [], [])
ACL = """\
# Without a name
topic read public/#
topic write public/inbox
topic read end

user mq-all
topic #
topic $app/#

user mq-ann
topic readwrite home/#
topic deny home/safe/#
topic read v1.0/+/state
topic write a room/with space
topic   read   literal/%c
topic read shared/closed
topic read end

pattern read news
pattern readwrite users/%u/#
pattern write devices/%c/up
pattern read devices/dev-%c/+
pattern deny users/%u/secret
pattern deny shared/closed
pattern shared/+

user mq-ann.lee
topic read end
topic deny users/+/x
user mq-b+b
topic read end
user mq-none
topic read end
user mq-ann
topic $app/ann
"""
TOPICS = [
    *["public", "public/inbox", "public.inbox", "home", "home/", "home.lamp", "home/lamp", "home/safe", "home/safe/x"],
    *["home/safe.x", "v1.0/a/state", "v1/0/a/state", "v1.0/a.b/state", "v1.0//state", "a room/with space", "news"],
    *["literal/%c", "literal/d1", "users/mq-ann", "users/mq-ann/x", "users/mq-ann/secret", "users/mq-ann.lee/y"],
    *["users/mq-ann.lee/x", "users/mq-ann/lee/y", "users/mq-nameless/x", "users//x", "devices/d1/up", "devices/d.1/up"],
    *["devices/d/1/up", "devices/d2/up", "devices/dev-d1/x", "devices/dev-d1/x/y", "shared/open", "shared/closed"],
    *["$app/ann", "$app/bob", "$SYS/broker/uptime", "/"],
]  # fmt: skip
CLIENT_IDS = ("d1", "d.1", "+", "d#", "*")
NOT_AUTHORIZED = 0x87

Login = dict[str, str]


def write_passwords(file: Path, passwords: dict[str, str]) -> str:
    file.touch(0o600)
    for (user, password), options in zip(passwords.items(), HASHES, strict=False):
        subprocess.run(["mosquitto_passwd", *options, "-b", str(file), user, password], check=True)
    return str(file)


@contextmanager
def mosquitto(directory: Path, at: int) -> Iterator[None]:
    lines = [f"listener {at} {HOST}", "user root", "allow_anonymous true", "set_tcp_nodelay true"]
    lines += [f"password_file {directory}/passwords", f"acl_file {directory}/acl"]
    (directory / "mosquitto.conf").write_text("\n".join(lines) + "\n")

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((HOST, at)) == 0

    with subprocess.Popen([str(MOSQUITTO), "-c", str(directory / "mosquitto.conf")]) as process:
        try:
            assert wait_for(listens, ANSWER_S_MAX)
            yield
        finally:
            process.terminate()


def connack(at: int, **login: str) -> int:
    with RawClient(at) as client:
        return client.ask(wire.connect("", **login)).reason


def granted(at: int, everything: Login, login: Login, client_id: str) -> dict[str, list[str]]:
    with ExitStack() as stack:
        client, publisher = (stack.enter_context(RawClient(at)) for _ in range(2))
        assert client.ask(wire.connect(client_id, **login)).reason == 0
        assert publisher.ask(wire.connect("", **everything)).reason == 0
        written = [each for each in TOPICS if client.ask(wire.publish(each, qos=1)).reason != NOT_AUTHORIZED]
        client.ask(wire.subscribe(1, ("#", 0), ("$app/#", 0)))
        for topic in (*TOPICS, "end"):
            publisher.ask(wire.publish(topic, qos=1))
        return {"write": written, "read": list(iter(lambda: client.ask().topic, "end"))}


def imported(node: Node, *arguments: str) -> subprocess.CompletedProcess[str]:
    done = node.command("mqtt", "import", *arguments)
    assert done.returncode == 0, done.stderr
    return done


def test_users_have_their_passwords_and_exactly_their_permissions(
    cluster: MqttCluster, tmp_path: Path
) -> None:
    first, second, _ = cluster.nodes
    passwords, acl, theirs = (
        write_passwords(tmp_path / "passwords", PASSWORDS),
        tmp_path / "acl",
        first.amqp + 25,
    )
    acl.write_text(ACL)
    first.api("PUT", "vhosts/moved", {})
    done = imported(
        first, "--vhost=moved", "--passwords", passwords, f"--acl={acl}", "--anonymous=mq-nameless"
    )
    assert done.stdout == "imported into moved: 6 users, 5 with a password\n"
    first.api("PUT", "users/mq-nameless", {"password": "p", "tags": ""})
    logins = [{"user": user, "password": password} for user, password in PASSWORDS.items()]
    ours = [
        each | {"user": f"moved:{each['user']}"}
        for each in (*logins, {"user": "mq-nameless", "password": "p"})
    ]
    with mosquitto(tmp_path, theirs):
        for old, new in zip((*logins, {}), ours, strict=True):
            for client_id in CLIENT_IDS:
                expected = granted(theirs, logins[0], old, client_id)
                assert granted(port(second), ours[0], new, client_id) == expected, (old, client_id)
            assert connack(port(second), **new | {"password": "wrong"}) == 0x86


def test_import_in_steps_and_beside_other_users(cluster: MqttCluster, tmp_path: Path) -> None:
    node = cluster.nodes[0]
    passwords = write_passwords(tmp_path / "passwords", {"step-a": "a", "step-b": "b", "guest": "taken"})
    (acl := tmp_path / "acl").write_text("user step-a\ntopic a\nuser step-certified\ntopic c\n")
    node.api("PUT", "vhosts/steps", {})
    assert "step-a" in imported(node, "--vhost=steps", "--passwords", passwords, "--dry-run").stdout
    assert connack(port(node), user="steps:step-a", password="a") == 0x86
    done = node.command("mqtt", "import", "--vhost=steps", "--passwords", passwords)
    assert done.returncode == 1
    assert "left out: user 'guest'" in done.stderr and "the import is incomplete" in done.stderr
    assert node.api("GET", "whoami")["tags"] == ["administrator"]
    assert "'step-certified' has no password" in imported(node, "--vhost=steps", f"--acl={acl}").stderr
    lists = {row["user"]: row["write"] for row in node.api("GET", "vhosts/steps/topic-permissions")}
    assert lists == {"step-a": "(*MQTT) a", "step-b": "(*MQTT)", "step-certified": "(*MQTT) c"}
    assert connack(port(node), user="steps:step-certified", password="") == 0x86
    users = [each for each in node.api("GET", "definitions")["users"] if each["name"] == "step-b"]
    node.api("PUT", "users/step-b", {"password": "other", "tags": ""})
    node.api("POST", "definitions", {"users": users})
    assert connack(port(node), user="steps:step-b", password="b") == 0
