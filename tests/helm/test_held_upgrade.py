"""The chart's side of a held upgrade: it says so, does not finish it by accident, and can go back."""

from tests.helm.api_server import ApiServer
from tests.helm.chart import STATEFUL_SET, release
from tests.helm.tool import helm, needs_helm, refusal

pytestmark = needs_helm

HOLD = "settings.hold_upgrade=true"


def is_held(server: ApiServer) -> bool:
    (node,) = server.objects[STATEFUL_SET]["spec"]["template"]["spec"]["containers"]
    return "WARREN_HOLD_UPGRADE" in [each["name"] for each in node["env"]]


def test_hold_ends_only_if_the_values_say_so(server: ApiServer) -> None:
    assert "warren upgrade finish" in helm(*release(server, "install", HOLD))
    assert "would finish for good" in refusal(*release(server, "upgrade", "settings.log_level=debug"))
    assert is_held(server)
    assert "warren upgrade" not in helm(*release(server, "upgrade", "settings.hold_upgrade=false"))
    assert not is_held(server)
