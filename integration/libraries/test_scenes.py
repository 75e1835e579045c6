"""Each client library of AMQP 1.0 and STOMP sees what its transcript says."""

import pytest

from integration.libraries.cluster import StompCluster, port
from integration.libraries.runner import LIBRARIES, declare_queues

QUICK = ("rhea", "stomp-py")


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name in QUICK else pytest.mark.long) for name in LIBRARIES]
)
def test_library_sees_what_its_transcript_says(cluster: StompCluster, name: str) -> None:
    library = LIBRARIES[name]
    if library.missing_tools:
        pytest.skip(f"not installed: {library.missing_tools}")
    declare_queues(cluster.nodes[0], name)
    variables = {
        "NAME": name,
        "PORTS": cluster.ports(library.listener),
        "TLS_PORT": str(port(cluster.nodes[2], f"{library.listener}s")),
        "CA_FILE": str(cluster.ca.file),
    }
    assert library.play(variables) == library.transcript.read_text()
