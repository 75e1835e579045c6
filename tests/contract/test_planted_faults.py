"""An exception at any wait of a script closes one client and no node, and all that the client held is freed."""

import pytest

from node.runtime.protocols import PROTOCOLS
from tests.contract.random_requests.planting import Planter
from tests.sweeps import IS_WHOLE

pytestmark = pytest.mark.plants_faults


@pytest.mark.timeout(1_200)
@pytest.mark.parametrize(
    "protocols", [[each] for each in PROTOCOLS] if IS_WHOLE else [PROTOCOLS], ids="-".join
)
def test_exception_at_each_wait_ends_only_its_owner(protocols: list[str]) -> None:
    planter = Planter(stride=1 if IS_WHOLE else 45)
    for seed in range(20 if IS_WHOLE else 1):
        for protocol in protocols:
            planter.play(protocol, seed)
    assert {site.is_resumed for site in planter.done} == {False, True}
