"""The volume of one pod of five stops taking writes, while AMQP and MQTT clients use all pods."""

import time
from collections.abc import Iterator

import pytest

from integration.kubernetes import network
from integration.kubernetes.cluster import Json, Kubernetes
from integration.kubernetes.release import PODS, WITH_MQTT, Release
from integration.kubernetes.scenes import CUT_S, SILENCE_S_MAX, SMALL, restarts, running_or_exit

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

COUNT = 5


@pytest.fixture(scope="module")
def kubernetes() -> Iterator[Kubernetes]:
    with running_or_exit(network.IPV4, disks=COUNT) as running:
        yield running


@pytest.mark.alone
def test_frozen_volume(kubernetes: Kubernetes, blank: Release) -> None:
    """The pod leaves the Service and closes its clients, is not restarted, and comes back by itself."""
    blank.deploy(SMALL, WITH_MQTT, f"--set=replicaCount={COUNT}")
    blank.wait_healthy()
    pods, sick = blank.pods(), PODS[1]
    kubernetes.wait_until("it leads a group", lambda: blank.members()[sick]["leads"])
    volume = kubernetes.get("persistentvolumes", blank.volume(f"data-{sick}"))
    disk = volume["spec"]["local"]["path"]

    def names_the_cause(pod: Json) -> bool:
        name = "slow_disk" if pod is pods[sick] else "peer_slow_disk"
        return name in [alarm["name"] for alarm in blank.status(pod).get("alarms", [])]

    with blank.traffic("frozen-volume", has_mqtt=True) as figures:
        kubernetes.sandbox.run("mountpoint", disk)
        kubernetes.sandbox.run("fsfreeze", "--freeze", disk)
        try:
            end = time.monotonic() + CUT_S
            kubernetes.wait_until("it is not ready", lambda: blank.ready() == set(pods) - {sick})
            kubernetes.wait_until("all have the alarm", lambda: all(map(names_the_cause, pods.values())))
            time.sleep(max(0, end - time.monotonic()))
        finally:
            kubernetes.sandbox.run("fsfreeze", "--unfreeze", disk)
        blank.wait_healthy()
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert figures.longest_wait_s <= SILENCE_S_MAX, figures.longest_wait
    assert [name for name, pod in blank.pods().items() if restarts(pod)] == []
