"""The drill of the page about standbys, run from top to bottom in one shell."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

from integration.docs.pages import commands
from integration.harness import claim_ports
from node.cli.dev.sites import FIRST_SITE, SECOND_SITE

RUN_S_MAX = 200
# A test cannot have the default ports. tests/cli/test_dev_directory.py shows which site `warren dev` chooses.
WARREN = """#!/bin/bash
case "$*" in
  dev*--standby-of*:{east_http}*) exec {program} "$@" {west} ;;
  dev*) exec {program} "$@" {east} ;;
esac
exec {program} "$@"
"""


def site_flags(data: Path, base: int) -> str:
    return f"--data {data} --amqp-port {base} --http-port {base + 1000} --cluster-port {base + 2000}"


def test_drill_switches_there_and_back_and_by_force(tmp_path: Path) -> None:
    (east_lock, east), (west_lock, west) = claim_ports(1), claim_ports(1)
    script = "".join(commands("standby"))
    for site, base in ((FIRST_SITE, east), (SECOND_SITE, west)):
        script = script.replace(f":{site.http_port}", f":{base + 1000}")
    wrapper = tmp_path / "warren"
    flags = {"east": site_flags(FIRST_SITE.data, east), "west": site_flags(SECOND_SITE.data, west)}
    wrapper.write_text(
        WARREN.format(program=Path(sys.executable).parent / "warren", east_http=east + 1000, **flags)
    )
    wrapper.chmod(0o755)
    variables = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "WARREN_SHARDS": "2",
        "WARREN_STANDBY_INTERVAL_MS": "300",
    }
    output = tmp_path / "drill.log"
    with east_lock, west_lock, output.open("w") as log:
        shell = subprocess.Popen(
            ["bash", "-euxo", "pipefail", "-c", script],
            cwd=tmp_path, env=os.environ | variables, stdout=log, stderr=log, process_group=0,
        )  # fmt: skip
        try:
            with contextlib.suppress(subprocess.TimeoutExpired):
                shell.wait(RUN_S_MAX)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGTERM)
    text = output.read_text()
    assert shell.wait() == 0, text
    assert (text.count("planned switch: "), text.count("forced switch: ")) == (2, 1), text
    assert "old): --force promotes it" in text
    first, last = [each.partition("\n+ warren")[0] for each in text.split("+ warren get orders")[1:]]
    assert ("first" in first, "first" in last, "second" in last) == (True, True, True), text
    assert f"standby promote --url http://127.0.0.1:{west + 1000}" in (tmp_path / "west.log").read_text()
