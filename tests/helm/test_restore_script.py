"""A pod restores a backup only while the cluster does not serve."""

import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from tests.helm.tool import CHART


@pytest.mark.parametrize(("status", "said"), [(200, "nothing is restored"), (503, "restore s3://mq/shop")])
def test_restore_depends_on_the_readiness_of_the_service(status: int, said: str, tmp_path: Path) -> None:
    class Service(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(status if self.path == "/health/ready" else 404)
            self.end_headers()

    (tmp_path / "docker-entrypoint.sh").write_text('#!/bin/sh\necho "$*"\n')
    (tmp_path / "docker-entrypoint.sh").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{Path(sys.executable).parent}:{os.environ['PATH']}"}
    with HTTPServer(("127.0.0.1", 0), Service) as service:
        threading.Thread(target=service.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        command = [
            "bash",
            CHART / "files/restore.sh",
            f"http://127.0.0.1:{service.server_port}",
            "s3://mq/shop",
        ]
        printed = subprocess.check_output(command, env=environment, text=True, timeout=60)
        service.shutdown()
    assert said in printed
