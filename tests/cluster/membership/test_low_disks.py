"""The hysteresis by which a member that is low on disk loses its replicas and gets them back."""

from cluster.membership.low_disks import BACKOFF_MS_MIN, EVACUATE_AFTER_MS, MARGIN_BYTES, LowDisks
from cluster.membership.usage import Usage


def test_short_alarm_moves_nothing() -> None:
    usage = Usage(free={1: MARGIN_BYTES})
    disks = LowDisks(usage)
    for now_ms, low in ((0, [1]), (EVACUATE_AFTER_MS - 1, [1]), (EVACUATE_AFTER_MS, [])):
        disks.update(low, now_ms)
        assert not usage.evacuating


def test_backoff_doubles_with_each_relapse() -> None:
    usage = Usage(free={1: MARGIN_BYTES})
    disks, now_ms = LowDisks(usage), 0
    for backoff_ms in (BACKOFF_MS_MIN, 2 * BACKOFF_MS_MIN, 4 * BACKOFF_MS_MIN):
        disks.update([1], now_ms)
        now_ms += backoff_ms
        disks.update([], now_ms - 1)
        assert usage.recently_low_members == {1}
        disks.update([], now_ms)
        assert not usage.recently_low_members


def test_member_just_above_its_alarm_gets_nothing_back() -> None:
    usage = Usage(free={1: MARGIN_BYTES - 1})
    disks = LowDisks(usage)
    disks.update([1], 0)
    disks.update([], 10 * BACKOFF_MS_MIN)
    assert usage.recently_low_members == {1}
