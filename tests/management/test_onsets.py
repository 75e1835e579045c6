"""An alarm dates from the poll that first saw its condition, without a gap."""

from types import SimpleNamespace

from node.management.alarms.context import ConditionStartTimes


def test_condition_keeps_its_date_until_a_round_misses_it() -> None:
    clock = SimpleNamespace(now_ms=0)
    onsets = ConditionStartTimes(lambda: clock.now_ms)

    def poll(*groups: int) -> list[int]:
        clock.now_ms += 10
        onsets.begin_round()
        return [onsets.note("no leader", group) for group in groups]

    assert [poll(1), poll(1, 2), poll(2), poll(1, 2, 1)] == [[10], [10, 20], [20], [40, 20, 40]]
