"""Debian's `rabbitmqadmin`, as it is. `rabbitmqadmin.txt` shows a session with each of its commands."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pika
import pytest

from integration.clients.blocking import Client
from integration.harness import Cluster

SESSION = (Path(__file__).parent / "rabbitmqadmin.txt").read_text()
PROMPT = "$ "

pytestmark = pytest.mark.skipif(
    shutil.which("rabbitmqadmin") is None, reason="on Debian, rabbitmqadmin is in the package rabbitmq-server"
)


def test_session_is_as_it_is_written(tmp_path: Path) -> None:
    """Whoever types these commands sees these answers. $CONNECTION is the name of a connection."""
    with Cluster(tmp_path / "cluster", nodes=1) as cluster:
        (node,) = cluster.nodes
        (tmp_path / ".rabbitmqadmin.conf").write_text(f"[default]\nport = {node.http}\n")
        with Client(pika.URLParameters(node.url)) as client:
            channel = client.channel()
            channel.queue_declare("jobs")
            channel.basic_consume("jobs", lambda *_: None, consumer_tag="worker")
            (connection,) = node.api("GET", "connections")
            environment = {**os.environ, "HOME": str(tmp_path), "CONNECTION": connection["name"]}
            lines = []
            for command in re.findall(r"^\$ (.*)", SESSION, re.MULTILINE):
                done = subprocess.run(
                    ["bash", "-c", command], cwd=tmp_path, env=environment,
                    stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                )  # fmt: skip
                lines += [f"{PROMPT}{command}\n", *done.stdout.splitlines(keepends=True)]
        storage_rows = tuple(f"| {each.name}   | disc |" for each in cluster.storage_nodes)
    assert "".join(line for line in lines if not line.startswith(storage_rows)) == SESSION


def test_session_has_each_command() -> None:
    done = subprocess.run(
        ["rabbitmqadmin", "help", "subcommands"], capture_output=True, text=True, check=True
    )
    # Two words such as "declare queue", or one, which stand before the arguments.
    commands = re.findall(r"^  (\w+(?: \w+(?!\w|=))?)", done.stdout.partition("Display")[2], re.MULTILINE)
    assert len(commands) > 30
    missing = [
        each
        for each in commands
        if not re.search(rf"^\$ .*rabbitmqadmin .*\b{each}\b", SESSION, re.MULTILINE)
    ]
    assert missing == []
