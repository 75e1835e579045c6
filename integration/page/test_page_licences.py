"""The built page comes with the licences of the packages that it bundles."""

import json

from integration.page.browser import PAGE, needs_browser
from node.management.http.page import FOLDER


@needs_browser
def test_each_dependency_has_its_notice() -> None:
    notices = (FOLDER / "licences.txt").read_text()
    dependencies = json.loads((PAGE / "package.json").read_text())["dependencies"]
    assert [name for name, version in dependencies.items() if f"{name} {version}\n" not in notices] == []
    assert notices.count("Copyright") >= len(dependencies)
