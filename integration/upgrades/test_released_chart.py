"""An installation of a released chart can be upgraded to this one, and go back."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.releases import NEWEST, RELEASES, check_out_or_skip
from tests.helm.api_server import ApiServer
from tests.helm.chart import STATEFUL_SET
from tests.helm.installation import release
from tests.helm.tool import helm, needs_helm, refusal

pytestmark = needs_helm


@pytest.fixture
def server() -> Iterator[ApiServer]:
    with ApiServer() as server:
        yield server


def chart_of(version: str, directory: Path) -> Path:
    return check_out_or_skip(version, directory, parts=("deploy",)) / "deploy/helm/warren"


def test_upgrade_reuses_the_values_of_the_release(server: ApiServer, tmp_path: Path) -> None:
    values = "--set=tls.existingSecret=web,tls.clientCertificates=true,tls.betweenNodes=true,settings.oauth_ca_file=/a"
    helm(*release(server, "install", values, chart=chart_of(NEWEST, tmp_path)))
    helm(*release(server, "upgrade", "--reuse-values"))
    (node,) = server.objects[STATEFUL_SET]["spec"]["template"]["spec"]["containers"]
    names = {each["name"] for each in node["env"] if each["name"].endswith(("_CA_FILE", "_AUTHORITY_FILE"))}
    assert names == {"WARREN_TLS_CA_FILE", "WARREN_CLUSTER_CA_FILE", "WARREN_OAUTH_CA_FILE"}


@pytest.mark.long
def test_held_upgrade_goes_back_to_the_chart_of_the_release(server: ApiServer, tmp_path: Path) -> None:
    last = chart_of(NEWEST, tmp_path)
    hold = "--set=settings.hold_upgrade=true"
    helm(*release(server, "install", hold, chart=last))
    before, paths = server.objects[STATEFUL_SET]["spec"]["template"], set(server.objects)
    helm(*release(server, "upgrade", "--reuse-values"))
    helm(*release(server, "upgrade", "--reset-values", hold, chart=last))
    assert server.objects[STATEFUL_SET]["spec"]["template"] == before
    assert [
        path
        for path in server.objects.keys() - paths
        if "sh.helm.release" not in path and "/jobs/" not in path
    ] == []


@pytest.mark.long
def test_defaults_that_were_reused_since_the_first_chart_can_be_left(
    server: ApiServer, tmp_path: Path
) -> None:
    """Helm stores them with each revision. They lack most values, and have one that only 1.2 and older take."""
    helm(*release(server, "install", chart=chart_of(next(iter(RELEASES)), tmp_path / "first")))
    helm(*release(server, "upgrade", "--reuse-values", chart=chart_of("1.2.0", tmp_path / "last")))
    assert "whenScaled" in refusal(*release(server, "upgrade", "--reuse-values"))
    helm(
        *release(server, "upgrade", "--reuse-values", "--set=persistence.whenScaled=null", "--dry-run=server")
    )
    helm(*release(server, "upgrade", "--reset-then-reuse-values"))
