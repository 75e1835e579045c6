"""Groups of single active consumers, and the times that their readers get."""

import pytest

from node.broker.effects import ActiveConsumerChanged, Cancelled, DeliveryTimes, Rejection
from node.broker.queues import commands
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams import merging
from node.broker.queues.streams.commands import Seek, Whence
from node.broker.queues.streams.groups import ANSWER_TIMEOUT_MS
from tests.broker.queues.replicas import START_MS
from tests.broker.queues.stream_scene import FIRST, UID, Scene


class Group(Scene):
    """Members with even numbers are on node 2. `told` has what they were asked; None: it was cancelled."""

    def __init__(self, partition=-1):
        self.partition, self.told, self.dated = partition, [], []
        super().__init__()

    def note(self, effects):
        for _, effect in effects:
            if isinstance(effect, ActiveConsumerChanged | Cancelled):
                self.told.append((*effect, None)[:2])
            elif isinstance(effect, DeliveryTimes):
                self.dated.append(effect)
        return super().note(effects)

    def by(self, number, command):
        return self.note(self.submit(command, 2 - number % 2))

    def join(self, number, **options):
        self.got[number] = []
        attach = commands.attach(9, number, number, UID, prefetch=0, no_ack=True, exclusive=False, priority=0)
        options = {"partition": self.partition, "is_dated": True} | options
        return self.by(number, streams.attach_reader(attach, FIRST, b"g", **options))

    def answer(self, number, start=FIRST):
        self.by(number, streams.answer_activation(number, start))

    def take(self):
        told, self.told = self.told, []
        return told

    def settle(self):
        """All answer. Returns the active members."""
        while self.told:
            self.answer(self.told.pop(0)[0])
        return [each.key[1] for each in self.machine.attached_readers(UID) if not each.is_standby]


def test_the_first_member_gets_nothing_until_it_names_its_start_and_its_acks_store_nothing():
    group = Group()
    group.join(1), group.join(2), group.answer(2)
    group.publish(4, 4, 4)
    assert (group.take(), group.got) == ([(1, True)], {1: [], 2: []})
    group.answer(1, Seek(Whence.OFFSET, 1))
    group.answer(1)
    group.ack(1, 1, 1)
    assert (group.take(), group.got, group.stream.offsets) == ([], {1: [1, 2], 2: []}, {})
    assert [each.offset for each in group.machine.attached_readers(UID)] == [2, 2]


@pytest.mark.parametrize("has_answered", [False, True])
@pytest.mark.parametrize(
    "leave",
    [
        lambda group: group.by(1, commands.detach(9, 1)),
        lambda group: group.by(1, commands.close_session(9, 1)),
        lambda group: group.note(group.end(1)),
    ],
    ids=["cancelled", "disconnected", "its node dies"],
)
def test_the_oldest_member_takes_over(leave, has_answered):
    group = Group()
    group.publish(4)
    group.join(1), group.join(2), group.join(4)
    if has_answered:
        group.answer(1)
    leave(group)
    assert group.told == [(1, True), (2, True)]
    assert (group.settle(), group.got[2]) == ([2], [0])


def test_a_successor_is_asked_only_when_its_predecessor_has_stopped_and_that_may_begin_anew():
    group = Group(partition=1)
    group.join(1), group.settle(), group.publish(4, 4)
    group.join(2), group.publish(4)
    assert (group.take(), group.got) == ([(1, False)], {1: [0, 1], 2: []})
    assert sum(group.machine.live().values()) == 3
    group.answer(1)
    assert group.take() == [(2, True)]
    group.by(2, commands.detach(9, 2))
    group.answer(1, Seek(Whence.OFFSET, 1))
    assert (group.take(), group.got) == ([(1, True)], {1: [0, 1, 1, 2], 2: []})


def test_a_member_that_is_displaced_while_it_starts_is_stopped_after_its_answer():
    group = Group(partition=1)
    group.publish(4)
    group.join(1), group.join(2)
    assert group.take() == [(1, True)]
    group.answer(1)
    assert (group.told, group.got[1]) == ([(1, False)], [])
    assert group.settle() == [2]


@pytest.mark.parametrize("partition", [0, 1, 2, 5])
def test_the_index_of_the_partition_chooses_as_members_come_and_go(partition):
    group, members = Group(partition), []
    for number in (1, 2, 3, 4, -2, -1, 5, -5, -3):
        if number > 0:
            members.append(number), group.join(number)
        else:
            members.remove(-number), group.by(-number, commands.close_session(9, -number))
        assert group.settle() == [members[partition % len(members)]]


@pytest.mark.parametrize("is_active", [True, False], ids=["starting", "stopping"])
def test_a_silent_member_is_cancelled(is_active):
    group = Group(partition=1)
    group.join(1)
    if not is_active:
        group.settle()
    group.join(2)
    group.note(group.wait(ANSWER_TIMEOUT_MS - 1))
    assert group.take() == [(1, is_active)]
    group.note(group.wait(1))
    assert group.told == [(1, None), (2, True)]
    assert group.settle() == [2]
    assert (group.wait(9 * ANSWER_TIMEOUT_MS), group.machine._queues[UID].next_due()) == ([], 0)


@pytest.mark.parametrize(("first", "second"), [(-1, 0), (0, -1), (0, 1), (None, -1), (-1, None)])
def test_a_mixed_group_is_refused_until_the_others_have_left(first, second):
    group = Group()
    group.publish(4)
    group.join(1, partition=first), group.settle()
    assert group.join(2, partition=second) is Rejection.MIXED_GROUP
    group.by(1, commands.detach(9, 1))  # it still holds a message
    assert group.join(2, partition=second) is None
    assert (group.settle(), group.got[2]) == ([2], [0])


def test_messages_keep_their_times_through_a_merge(monkeypatch):
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 4 * merging.EXTENT_WEIGHT)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    group = Group()
    for pause_ms in (0, 1000, 5000, 0):
        group.publish(4), group.wait(pause_ms)
    (merge,) = group.merges()
    group.do(merge), group.join(1), group.settle()
    assert group.dated == [DeliveryTimes(1, 4, [(1, START_MS), (3, START_MS + 1000), (4, START_MS + 6000)])]
