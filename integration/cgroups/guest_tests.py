"""Runs each test with the mark `cgroup_v2` in a guest of its own, if this machine gives it no cgroup v2."""

import os
import sys
import tempfile
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from integration.cgroups.container import has_cgroup_v2
from integration.cgroups.guest import run_in_guest
from integration.cgroups.kernel import NoGuest

START_S_MAX = 300
"""For the boot and pytest's imports. The test's own timeout applies inside the guest."""
MARKS_OF_THE_HOST = ("long", "slow", "alone", "starts_early")


def move_to_guests(items: list[pytest.Item]) -> None:
    for index, item in enumerate(items):
        if item.get_closest_marker("cgroup_v2") and not has_cgroup_v2():
            assert item.parent is not None
            items[index] = GuestTest.from_parent(item.parent, name=item.name, test=item)


class GuestTest(pytest.Item):
    """Stands for a test under its name. Its fixtures are set up only in the guest."""

    def __init__(self, *, test: pytest.Item, **arguments: Any) -> None:
        super().__init__(**arguments)
        timeout = test.get_closest_marker("timeout")
        self._timeout_s = START_S_MAX + float(timeout.args[0] if timeout else self.config.getini("timeout"))
        self.own_markers += [mark for mark in test.own_markers if mark.name in MARKS_OF_THE_HOST]
        self.add_marker(pytest.mark.timeout(0))

    def runtest(self) -> None:
        with tempfile.TemporaryDirectory() as name:
            report = Path(name, "report.xml")
            options = ("-q", "-s", "-pno:cacheprovider", f"--junitxml={report}")
            command = [sys.executable, "-m", "pytest", *options, f"{self.config.rootpath}/{self.nodeid}"]
            try:
                code = run_in_guest(command, timeout_s=self._timeout_s, writable=[report.parent])
            except NoGuest as error:
                if os.environ.get("CI"):
                    raise
                pytest.skip(str(error))
            if code:
                pytest.fail(f"pytest ended with {code} in the guest; see its output", pytrace=False)
            skipped = ET.parse(report).find(".//skipped")
        if skipped is not None:
            end = pytest.xfail if skipped.get("type") == "pytest.xfail" else pytest.skip
            end(skipped.get("message", ""))

    def reportinfo(self) -> tuple[Path, int, str]:
        return self.path, 0, self.name
