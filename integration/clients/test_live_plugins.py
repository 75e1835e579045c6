"""`rabbitmq-plugins` on a running node, without a container."""

import json
import os
import signal
import socket
from pathlib import Path

import pytest

from integration.clients.image_shell import ACCEPTED, AS_GUEST, Shell, shell
from integration.harness import ANSWER_S_MAX, HOST, wait_for

__all__ = ["shell"]

ANONYMOUS = b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00"


def listeners_on(port: int) -> int:
    return Path("/proc/net/tcp").read_text().count(f":{port:04X} 00000000:0000 0A")


@pytest.mark.parametrize("processes", [1, 2])
def test_port_opens_with_its_guards_and_closes_with_its_clients(shell: Shell, processes: int) -> None:
    with socket.create_server((HOST, 0)) as other:
        port = other.getsockname()[1]
        conf = shell.home / "rabbitmq.conf"
        conf.write_text(
            f"mqtt.listeners.tcp.1 = {HOST}:{port}\nmqtt.allow_anonymous = false\nweb_mqtt.tcp.listener = none"
        )
        shell.variables |= {"RABBITMQ_CONFIG_FILE": str(conf), "WARREN_PROCESSES": str(processes)}
        assert shell.run("rabbitmq-server -detached && rabbitmqctl -q await_startup") == ""
        assert shell.run("rabbitmq-plugins enable rabbitmq_mqtt").endswith("in use\n[70]\n")
        assert shell.run("cat plugins") == "[].\n", "or the node would not start again"
    assert shell.run("rabbitmq-plugins enable --offline rabbitmq_web_mqtt") == ""
    assert listeners_on(port) == 0
    assert (
        shell.run("rabbitmq-plugins enable rabbitmq_mqtt && rabbitmqctl -q check_protocol_listener mqtt")
        == ""
    )
    assert listeners_on(port) == processes
    (node,) = json.loads(shell.run("rabbitmqadmin -f raw_json list nodes"))
    assert "rabbitmq_mqtt" in node["enabled_plugins"]
    if processes > 1:  # the supervisor starts it with the old settings
        os.kill(int(node["os_pid"]), signal.SIGKILL)
        assert wait_for(lambda: listeners_on(port) < processes, ANSWER_S_MAX)
        assert wait_for(lambda: listeners_on(port) == processes, ANSWER_S_MAX)
    with socket.create_connection((HOST, port), ANSWER_S_MAX) as client:
        client.sendall(ANONYMOUS)
        assert client.recv(4)[3] in (4, 5)
    with socket.create_connection((HOST, port), ANSWER_S_MAX) as client:
        client.sendall(AS_GUEST)
        assert client.recv(4) == ACCEPTED
        assert shell.run("rabbitmq-plugins disable rabbitmq_mqtt && cat plugins") == "[].\n"
        assert client.recv(4) == b""
    assert listeners_on(port) == 0
