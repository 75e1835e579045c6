"""An outbox has all effects above its floor, whatever it drops."""

import pytest

from cluster.replication import outbox
from cluster.replication.outbox import RelayBuffer, RelayBuffers


def test_full_outbox_raises_its_floor_to_what_it_drops(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outbox, "ENTRIES_MAX", 2)
    box = RelayBuffer(floor=0)
    for index in (3, 5, 8):
        box.add(index, [index])
    assert (box.floor, box.after(3), box.after(5)) == (3, [(5, [5]), (8, [8])], [(8, [8])])


def test_item_outlives_just_the_ages_that_are_kept() -> None:
    boxes = RelayBuffers(ages_kept=2)
    boxes.set_origins([4], applied=1)
    boxes[4].add(3, ["effect"])
    floors = []
    for _ in range(3):
        boxes.age(applied=3)
        floors.append(boxes[4].floor)
    assert floors == [1, 1, 3] and not boxes[4].items


def test_keep_for_begins_new_outboxes_at_the_present_index_and_keeps_the_others() -> None:
    boxes = RelayBuffers(ages_kept=2)
    boxes.set_origins([4, 5], applied=1)
    boxes.set_origins([5, 6], applied=9)
    assert {origin: box.floor for origin, box in boxes.items()} == {5: 1, 6: 9}
