"""A real nginx, and the configurations that docs/operations/reverse-proxy.md gives it."""

import contextlib
import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Node, claim_ports, wait_for
from node.net.tls.ca import CertificateAuthority
from tests.docs.manual import find_block

ONE_NODE = find_block("docs/operations/reverse-proxy.md", "location / {")
WITH_PREFIX = find_block("docs/operations/reverse-proxy.md", "location /warren/ {")
TO_TLS_PORTS = find_block("docs/operations/reverse-proxy.md", "proxy_ssl_verify")
NAME = "broker.example.com"
NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")

needs_nginx = pytest.mark.skipif(NGINX is None, reason="nginx is not installed")


@contextlib.contextmanager
def nginx(server: str, nodes: Sequence[Node], folder: Path) -> Iterator[int]:
    """Run a `server` block, and yield its port. Only its addresses and the files of its certificate are replaced.

    The certificate is of the CA in `folder`.
    """
    lock, port = claim_ports(1)
    certificate, key = CertificateAuthority(folder).make("proxy", [NAME])
    addresses = (f"{HOST}:{node.http}" for node in nodes)
    server = re.sub(r"[\d.]+:15672", lambda _: next(addresses), server)
    server = re.sub(r"listen \d+", f"listen {HOST}:{port}", server)
    server = server.replace("/etc/ssl/broker.pem", str(certificate)).replace("/etc/ssl/broker.key", str(key))
    file = write_configuration(server, folder)
    with lock, subprocess.Popen([str(NGINX), "-e", "stderr", "-c", file]) as process:
        try:
            wait_for(lambda: (folder / "pid").exists() or process.poll() is not None, ANSWER_S_MAX)
            assert process.poll() is None
            yield port
        finally:
            process.terminate()


def write_configuration(server: str, folder: Path) -> Path:
    """For an nginx in the foreground, which keeps its files in `folder`, and writes `pid` there when it listens."""
    paths = [f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")]
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; {' '.join(paths)}\n{server}\n}}"
    )
    return folder / "nginx.conf"
