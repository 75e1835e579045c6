"""The program that opens the page of each protocol runs twice, and prints what its comment says."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Node
from integration.libraries.runner import PROTON, STOMP_PY, install_package
from integration.stream.clients import RSTREAM
from integration.stream.cluster import StreamCluster, stream_port
from tests.docs.manual import find_block

PROGRAMS = {
    "protocols": (find_block("docs/protocols.md", "import aio_pika"), None),
    "amqp10": (find_block("docs/amqp10.md", "from proton import"), PROTON),
    "stomp": (find_block("docs/stomp.md", "import stomp"), STOMP_PY),
    "stream-protocol": (find_block("docs/stream-protocol.md", "from rstream import"), RSTREAM),
}

pytestmark = pytest.mark.long


class OneNode(StreamCluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        super()._write(node, {"stomp": f"{HOST}:{stream_port(node) + 1}", **settings})


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with OneNode(tmp_path_factory.mktemp("cluster"), nodes=1) as cluster:
        yield cluster.nodes[0]


@pytest.mark.parametrize(("program", "library"), PROGRAMS.values(), ids=list(PROGRAMS))
def test_first_program_publishes_and_consumes(node: Node, program: str, library: str | None) -> None:
    (printed,) = re.findall(r"print\(.*\)  # (.*)", program)
    ports = {"5672": node.amqp, "5552": stream_port(node), "61613": stream_port(node) + 1}
    program = re.sub("|".join(ports), lambda port: str(ports[port[0]]), program).replace("127.0.0.1", HOST)
    env = {**os.environ, "PYTHONPATH": str(install_package(library))} if library else None
    for _ in range(2):
        output = subprocess.check_output([sys.executable, "-c", program], env=env, timeout=ANSWER_S_MAX)
        assert output.decode() == f"{printed}\n"
