"""The shares of a limit of open files."""

import subprocess
import sys

import pytest

from cluster.transport.server import incoming_connections_max
from node.system.file_descriptors import INTERNAL_FDS_MAX, split_limit


@pytest.mark.parametrize("limit", [256, 300, 1024, 4096, 65536, 1 << 30])
def test_reserve_holds_all_that_is_not_for_clients(limit: int) -> None:
    shares = split_limit(limit)
    assert (
        limit - shares.reserve_from
        == INTERNAL_FDS_MAX + shares.http + shares.metrics + incoming_connections_max(limit)
    )


@pytest.mark.parametrize("limit", [64, 128, 256, 1024])
def test_clients_have_at_least_half_of_a_small_limit(limit: int) -> None:
    assert split_limit(limit).reserve_from >= limit // 2


def test_soft_limit_is_raised_to_the_hard_one() -> None:
    program = (
        "import resource; from node.system.file_descriptors import budget, raise_limit;"
        "resource.setrlimit(resource.RLIMIT_NOFILE, (100, 900)); raise_limit(); print(budget().limit)"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "900\n"
