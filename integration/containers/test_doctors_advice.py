"""From the compose file, the words of `warren doctor` end each finding that one machine can cure."""

import json
import re
import shlex
import ssl
import subprocess
import sys
from pathlib import Path
from typing import Any

import pika
import pytest

from integration.containers.compose_project import PORTS, Project, more_files, new_project, project
from integration.harness import READY_S_MAX, wait_for

pytestmark = [
    pytest.mark.long,
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]

__all__ = ["more_files", "new_project", "project"]

FOUNDERS = ("n1", "n2", "n3")
PASSWORD = "the-right-password"


def run(project: Project, line: str, *, as_anna: bool = False) -> tuple[int, str]:
    login = {"WARREN_URL": f"http://anna:{PASSWORD}@127.0.0.1:15672"} if as_anna else {}
    code, (output, errors) = project.nodes()["n1"].exec_run(shlex.split(line), demux=True, environment=login)
    return code, (output or errors or b"").decode()


def succeed(project: Project, line: str, *, as_anna: bool = False) -> None:
    code, output = run(project, line, as_anna=as_anna)
    assert code == 0, output


def findings(project: Project, *, as_anna: bool = False) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(run(project, "warren doctor --json", as_anna=as_anna)[1])[
        "findings"
    ]
    return found


def make_folders(directory: Path) -> list[str]:
    """A certificate that the nodes can read, and a folder that they can write, as volumes."""
    subprocess.run(
        [sys.executable, "-m", "node", "certs", "nodes", "--hosts=localhost"], cwd=directory, check=True
    )
    (directory / "backups").mkdir()
    for name, mode in (
        ("certs", 0o755),
        ("certs/nodes.pem", 0o644),
        ("certs/nodes.key", 0o644),
        ("backups", 0o777),
    ):
        (directory / name).chmod(mode)
    return [f"{directory}/certs:/tls:ro", f"{directory}/backups:/backups"]


def pass_message(port: int, ca_file: Path) -> bytes | None:
    tls = pika.SSLOptions(ssl.create_default_context(cafile=ca_file), "localhost")
    login = pika.PlainCredentials("anna", PASSWORD)
    parameters = pika.ConnectionParameters("127.0.0.1", port, credentials=login, ssl_options=tls)
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True)
        channel.basic_publish("", "orders", b"one order")
        return channel.basic_get("orders", auto_ack=True)[2]


def test_advice_ends_all_findings_but_those_of_one_machine(project: Project, tmp_path: Path) -> None:
    found = findings(project)
    assert {each["item"] for each in found} == {"nodes", "disks", "zones", "guest", "tls", "backups"}
    said = " ".join(each["remedy"] for each in found)

    choices = {
        "WARREN_ZONE": "here",
        "WARREN_TLS_CERTIFICATE_FILE": "/tls/nodes.pem",
        "WARREN_TLS_KEY_FILE": "/tls/nodes.key",
    }
    variables = {
        name: value or choices[name] for name, value in re.findall(r"(WARREN_\w+)=?([\d.:]+\d)?", said)
    }
    service = {"environment": variables, "volumes": make_folders(tmp_path)}
    port = project.base + PORTS["MQTT"]  # it is free without mqtt.yml
    services = dict.fromkeys(FOUNDERS, service) | {"n2": service | {"ports": [f"127.0.0.1:{port}:5671"]}}
    (override := tmp_path / "advice.yml").write_text(json.dumps({"services": services}))
    for name in FOUNDERS:
        project.run(f"--file={override}", "up", "-d", name)
        assert wait_for(project.is_healthy, READY_S_MAX, every_s=0.5)

    add, backup = re.findall(r"`(warren [^`]+)`", said)
    succeed(project, f"{add.replace('NAME', 'anna')} --password {PASSWORD}")
    for command in (command for each in found for command in each["commands"]):
        succeed(project, command, as_anna=True)
    succeed(project, backup.replace("TARGET", "/backups"), as_anna=True)

    assert [each["item"] for each in findings(project, as_anna=True)] == ["nodes", "disks"]
    succeed(project, "warren permissions set anna --configure .* --write .* --read .*", as_anna=True)
    assert pass_message(port, tmp_path / "certs/ca.pem") == b"one order"
