"""A node with few file descriptors, and more callers on each of its ports than it has descriptors."""

import contextlib
import resource
import socket
import urllib.request
from pathlib import Path

import pika
import pytest

from integration.harness import HOST, READY_S_MAX, Cluster, claim_ports, wait_for
from node.net.tls.ca import CertificateAuthority

LIMIT = 256

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated:DeprecationWarning")


def test_probes_store_and_clients_inside_go_on_in_a_crowd(tmp_path: Path) -> None:
    """The crowd says nothing, so on the ports with TLS it stays in the handshake."""
    lock, base = claim_ports(3)
    amqps, https, metrics = range(base, base + 3)
    certificate, key = CertificateAuthority(tmp_path).make("n1", [HOST])
    settings = {"amqps": f"{HOST}:{amqps}", "https": f"{HOST}:{https}", "metrics": f"{HOST}:{metrics}"}
    settings |= {"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
    with lock, Cluster(tmp_path, 1, settings) as cluster, contextlib.ExitStack() as crowd:
        node = cluster["n1"]
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (LIMIT, LIMIT))
        with pika.BlockingConnection(pika.URLParameters(node.url)) as inside:
            for port in (amqps, node.amqp, https, node.http, metrics):
                for _ in range(LIMIT * 3 // 4):
                    crowd.enter_context(socket.create_connection((HOST, port), timeout=30))
            assert wait_for(lambda: "only the node's reserve is left" in node.log(), READY_S_MAX)
            for url in (f"{node.http}/health/live", f"{metrics}/metrics"):
                with urllib.request.urlopen(f"http://{HOST}:{url}", timeout=30) as answer:
                    assert answer.status == 200
            channel = inside.channel()
            channel.confirm_delivery()
            channel.queue_declare("jobs", durable=True)
            channel.basic_publish("", "jobs", b"x")
        assert len(list(Path(f"/proc/{node.pid}/fd").iterdir())) < LIMIT
        assert "Too many open files" not in node.log()
