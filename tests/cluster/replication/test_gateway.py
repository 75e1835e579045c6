"""A gateway passes on a gapless, unrepeated prefix of its effects. Here each byte of a payload is an entry's effect."""

import pytest

from cluster.replication.envelope import PeerProtocolError, RelayFrame, RelayRequest, RelayStatus
from cluster.replication.gateway import Gateway
from cluster.replication.origin import CommandPipeline
from cluster.replication.turn import GroupOutput
from cluster.types import Configuration, SnapshotMeta

GROUP, EPOCH, LEADER = 1, 1 << 16, 2
VOTERS = Configuration((1, 2, 3))


@pytest.fixture
def gateway() -> Gateway:
    """It knows its leader, and has the effects up to entry 5."""
    made = Gateway(CommandPipeline(4, GROUP, EPOCH), VOTERS, {})
    status(made, LEADER, term=1)
    frame(made, 0, 5)
    return made


def status(gateway: Gateway, leader: int, *, term: int, sent: int = 0) -> GroupOutput:
    output, meta = GroupOutput(), SnapshotMeta(9, term, 0, VOTERS, 17)
    gateway.receive_status(leader, RelayStatus(GROUP, meta, 0, EPOCH, sent), 0, output)
    return output


def frame(gateway: Gateway, after: int, upto: int, **fields: int) -> GroupOutput:
    output = GroupOutput()
    whole = RelayFrame(GROUP, EPOCH, after, upto, 0, is_over=False, payload=bytes(range(after + 1, upto + 1)))
    gateway.receive_frame(
        whole._replace(**fields),
        lambda _, data, cursor, __: [each for each in data if each > cursor],
        0,
        output,
    )
    return output


def test_overlapping_frames_repeat_nothing(gateway: Gateway) -> None:
    assert [frame(gateway, *span).effects for span in ((3, 7), (3, 7), (7, 8))] == [[6, 7], [], [8]]


def test_gap_is_requested_once(gateway: Gateway) -> None:
    outputs = [frame(gateway, 6, 7), frame(gateway, 7, 8)]
    assert [output.requests for output in outputs] == [[(LEADER, RelayRequest(GROUP, EPOCH, 5))], []]
    assert not any(output.effects for output in outputs)


def test_lost_last_frame_is_requested_at_the_second_status(gateway: Gateway) -> None:
    assert [len(status(gateway, LEADER, term=1, sent=7).requests) for _ in range(2)] == [0, 1]


def test_frame_of_another_epoch_is_ignored(gateway: Gateway) -> None:
    assert not frame(gateway, 5, 6, epoch=EPOCH - 1).effects and gateway.cursor == 5


def test_epoch_ends_only_if_the_leader_cannot_resume_at_the_cursor(gateway: Gateway) -> None:
    assert not frame(gateway, 4, 9, is_over=True).reset
    assert frame(gateway, 5, 9, is_over=True).reset
    assert (gateway.pipeline.epoch, gateway.cursor) == (EPOCH + 1, 0)


def test_new_leader_gets_the_cursor_and_the_batches_in_flight(gateway: Gateway) -> None:
    gateway.submit((b"command",))
    gateway.collect(1, 0, GroupOutput())
    output = status(gateway, 3, term=2)
    assert output.requests == [(3, RelayRequest(GROUP, EPOCH, 5))]
    assert [node for node, _ in output.batches] == [3]
    assert not status(gateway, LEADER, term=1).requests and gateway.leader == 3


def test_barrier_passes_with_its_own_batch(gateway: Gateway) -> None:
    gateway.barrier(77)
    gateway.collect(1, 0, GroupOutput())
    assert [frame(gateway, 5, 6).passed, frame(gateway, 6, 7, seq=1).passed] == [[], [77]]


def test_frame_that_confirms_an_unsent_batch_is_a_protocol_error(gateway: Gateway) -> None:
    with pytest.raises(PeerProtocolError):
        frame(gateway, 5, 6, seq=1)
