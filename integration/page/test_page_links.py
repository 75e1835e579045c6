"""The page of the links in a real Chromium."""

from pathlib import Path
from urllib.parse import quote

import pytest

from integration.harness import HOST, Cluster
from integration.links.shovels import await_link, fill, shovel
from integration.page.browser import needs_browser, run_scenario
from node.net.tls.ca import CertificateAuthority

ODD = "<img src=x onerror=alert(1)> 주문/#?%" + "long" * 30


@needs_browser
def test_links(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings={"link_targets": "none"}) as cluster:
        node = cluster.nodes[0]
        fill(node, "orders", 120)
        fill(node, "invoices", 30)
        fill(node, "unrouted", 7)
        fill(node, "archive", 0)
        shovel(node, "unrouted", dest_exchange="amq.direct")
        shovel(node, quote(ODD, safe=""), src_queue=ODD, dest_uri=node.url, dest_queue="far")
        node.api("PUT", "vhosts/paris")
        node.api("PUT", "parameters/federation-upstream/%2F/paris", {"value": {"uri": "amqp:///paris"}})
        node.api(
            "PUT",
            "policies/%2F/p",
            {"pattern": "^amq.fanout", "definition": {"federation-upstream": "paris"}},
        )
        node.api("PUT", "users/watcher", {"password": "guest", "tags": "monitoring"})
        run_scenario("links", node, ODD=ODD)
        assert cluster.counts("archive", node) == (150, 0)
        assert {each["name"] for each in node.api("GET", "parameters/shovel")} == {
            "unrouted",
            "mover",
            "feeder",
        }


@pytest.mark.long
@needs_browser
def test_shovels_are_checked_and_run_over_tls(tmp_path: Path) -> None:
    authority = CertificateAuthority(tmp_path)
    certificate, key = authority.make("node", [HOST])
    settings = {"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
    cluster = Cluster(tmp_path, nodes=1, settings=settings)
    node = cluster.nodes[0]
    address = f"{HOST}:{node.amqp + 3000}"
    node.file.write_text(f'{node.file.read_text()}amqps = "{address}"\n')
    with cluster:
        for queue, count in (("orders", 20), ("archive", 0), ("empty", 0), ("resting", 0)):
            fill(node, queue, count)
        shovel(node, "resting", dest_queue="elsewhere")
        node.api("PUT", "links/%2F/shovel/resting/pause")
        await_link(node, "resting", state="paused")
        fill(node, "resting", 363)
        run_scenario("shovels", node, TLS_URI=f"amqps://{address}", CA_FILE=str(authority.file))
        assert cluster.counts("archive", node) == (20, 0)
