"""A planned switch under load, and the way back, lose nothing. With `-s` it prints each client's longest pause."""

import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from integration.clients.drivers import amqplib_missing
from integration.harness import READY_S_MAX, wait_for
from integration.standby.clients import Ledger, amqplib, celery, longest_pause_s, mqtt
from integration.standby.sites import two_sites

pytestmark = pytest.mark.long

LOAD_S = 3.0
"""Before each switch."""


def await_flow(ledgers: Sequence[Ledger]) -> None:
    since_s = time.monotonic()
    for ledger in ledgers:
        assert wait_for(lambda each=ledger: each.flows_since(since_s), READY_S_MAX, 0.2), (
            f"{ledger.name} is stuck"
        )


def test_switch_and_way_back_lose_nothing(tmp_path: Path) -> None:
    if reason := amqplib_missing():
        pytest.skip(reason)
    with two_sites(tmp_path, with_way_back=True) as (east, west):
        nodes = east.nodes + west.nodes
        with celery(nodes, tmp_path) as tasks, amqplib(nodes) as messages, mqtt(nodes) as readings:
            ledgers = (tasks, messages, readings)
            await_flow(ledgers)
            for title, old, new in (("switch", east, west), ("way back", west, east)):
                time.sleep(LOAD_S)
                began_s = time.monotonic()
                assert "planned switch" in new.standby("promote")
                took_s = time.monotonic() - began_s
                await_flow(ledgers)
                span = began_s, time.monotonic()
                print(f"\n{title}: promote took {took_s:.1f} s")
                for each in ledgers:
                    pauses = [longest_pause_s(events, *span) for events in (each.confirms, each.deliveries)]
                    print(
                        f"  {each.name}: longest pause {pauses[0]:.1f} s in confirms, {pauses[1]:.1f} s in deliveries"
                    )
                new.standby("promote", "--wait-for-replicas")
                old.standby("status", "--wait")
                assert old.standby("role") == "standby\n"
            for each in ledgers:
                each.is_sending = False
            time.sleep(1.0)  # for the confirms that are under way; one that comes later is checked too
            wait_for(lambda: not any(each.lost for each in ledgers), READY_S_MAX, 0.2)
    for each in ledgers:
        print(f"{each.name}: {len(each.confirms)} confirmed, {len(each.lost)} lost, {each.repeated} repeated")
    assert {each.name: each.lost for each in ledgers if each.lost} == {}
