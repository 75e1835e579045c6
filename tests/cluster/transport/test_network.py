"""Real links on 127.0.0.1: handshake, ups and downs, order, bounds."""

import asyncio
import functools
import logging
import socket
import subprocess
import sys

import pytest

from cluster.raft.rpc import Heartbeat
from cluster.replication.envelope import Batch, Envelope, RecordsReply, RelayFrame
from cluster.transport.hello import TransportError
from cluster.transport.send_queue import SendQueue, merge, split_by_lane
from tests.cluster.transport.ends import ROOT, End, pair
from tests.net.loops import until
from tests.ports import free_ports


def test_links_come_up_and_carry_envelopes_in_order() -> None:
    """Each lane keeps its order; sender and boot are those of the hello."""

    async def run() -> None:
        async with pair() as (one, two):
            await until(lambda: bool(one.ups) and bool(two.ups))
            assert (one.ups, two.ups) == ([(2, 22)], [(1, 11)])
            for number in range(200):
                envelope = Envelope(
                    1, 11, 22, [(0, Heartbeat(1, 2, 1, number))], [Batch(1, b"%d" % number * 5000)]
                )
                assert one.network.send({2: envelope})
            await until(lambda: sum(len(e.batches) for e in two.received) == 200)
            await until(lambda: sum(len(e.messages) for e in two.received) == 200)
            assert [b.data for e in two.received for b in e.batches] == [b"%d" % n * 5000 for n in range(200)]
            assert {(e.sender, e.boot, e.to_boot) for e in two.received} == {(1, 11, 22)}
            big = Envelope(1, 11, 22, batches=[Batch(1, b"x" * 50_000_000)])
            assert one.network.send({2: big})
            await until(
                lambda: (
                    len(two.received[-1].batches[-1:]) == 1 and len(two.received[-1].batches[-1].data) > 1e7
                )
            )

    asyncio.run(run())


def test_control_overtakes_bulk() -> None:
    """A heartbeat must not wait behind megabytes of entries."""

    async def run() -> None:
        async with pair() as (one, two):
            await until(lambda: bool(one.ups))
            for _ in range(20):
                one.network.send({2: Envelope(1, 11, 22, batches=[Batch(1, b"x" * 2_000_000)])})
            one.network.send({2: Envelope(1, 11, 22, [(0, Heartbeat(1, 2, 1, 5))])})
            await until(lambda: any(e.messages for e in two.received))
            assert sum(len(e.batches) for e in two.received) < 20
            await until(lambda: sum(len(e.batches) for e in two.received) == 20)

    asyncio.run(run())


def test_an_envelope_leaves_without_a_pass_of_the_loop() -> None:
    """So it is on its way before the turn's write to the disk begins, and nothing is left to wake the sender."""

    async def run() -> None:
        async with pair() as (one, two):
            await until(lambda: bool(one.ups))
            envelope = Envelope(1, 11, 22, [(0, Heartbeat(1, 2, 1, 5))])
            assert one.network.send({2: envelope})
            envelope.messages.clear()
            await until(lambda: bool(two.received))
            assert two.received[0].messages == [(0, Heartbeat(1, 2, 1, 5))]

    asyncio.run(run())


def test_mark_of_the_store_travels_on_both_lanes_and_never_falls() -> None:
    """What an envelope acknowledges was durable by its mark, however the envelope is split and merged."""
    split = split_by_lane(Envelope(1, 11, 22, [(0, Heartbeat(1, 2, 1, 5))], [Batch(1, b"x")], mark=7))
    assert split.control is not None and split.bulk is not None
    assert (split.control.mark, split.bulk.mark) == (7, 7)
    merge(split.bulk, Envelope(1, 11, 22, mark=9))
    merge(split.bulk, Envelope(1, 11, 22, mark=8))
    assert split.bulk.mark == 9


@pytest.mark.parametrize("message", [RelayFrame(1, 1, 0, 1, 1, False, b"x"), RecordsReply(1, (), b"x")])
def test_relayed_data_use_the_bulk_lane(message: RelayFrame | RecordsReply) -> None:
    """They must not overtake each other, nor hold up a vote."""
    split = split_by_lane(Envelope(1, 11, 22, peer_messages=[message]))
    assert split.control is None and split.bulk is not None and split.bulk.peer_messages == [message]


def test_full_lane_drops_instead_of_growing() -> None:
    """Sending never waits, and memory is bounded; a single envelope always fits."""

    async def run() -> None:
        lane = SendQueue(bytes_max=1000)
        assert lane.put(Envelope(1, 1, 1), 5000)
        assert not lane.put(Envelope(1, 1, 1), 1)
        lane.take()
        assert lane.put(Envelope(1, 1, 1), 900)
        assert lane.put(Envelope(1, 1, 1), 100)
        assert not lane.put(Envelope(1, 1, 1), 100)
        lane.take()
        assert not lane.filled.is_set(), "what waits is joined"

    asyncio.run(run())


def test_mismatch_is_refused_with_one_line(caplog: pytest.LogCaptureFixture) -> None:
    """Nodes of two clusters that share an address list must not mix."""

    def logged() -> list[str]:
        records = [record for record in caplog.records if record.name.startswith("cluster.")]
        return sorted(record.getMessage().replace("127.0.0.1", "HOST") for record in records)

    async def run() -> None:
        async with pair(cluster_2="other") as (one, two):
            await until(lambda: len(logged()) >= 4)
            await asyncio.sleep(0.4)
            assert not one.ups and not two.ups
            assert not one.network.send({2: Envelope(1, 11, 22)})

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    texts = logged()
    assert len(texts) == 4, texts
    assert any("refuses this node: it is of cluster 'c', this is 'other'" in text for text in texts)
    assert any("refused node 1" in text and "it is of cluster 'c', this is 'other'" in text for text in texts)


def test_end_of_a_process_is_known_by_its_refusal() -> None:
    """SIGKILL: the stream breaks and the address refuses; a new process has a new boot."""

    async def run() -> None:
        ports = free_ports(2)
        one = End(1, {2: ("127.0.0.1", ports[1])}, ports[0], 11, "c")
        await one.network.start()
        for boot in (100, 101):
            command = [sys.executable, __file__, str(ports[1]), str(ports[0]), str(boot)]
            process = subprocess.Popen(command, env={"PYTHONPATH": str(ROOT)})
            await until(functools.partial(lambda expected: (2, expected) in one.ups, boot))
            one.downs.clear()
            process.kill()
            await until(lambda: (2, False) in one.downs)
            await until(lambda: (2, True) in one.downs)
            assert (one.downs[0], one.downs[-1]) == ((2, False), (2, True))
            process.wait()
        await one.network.close()

    asyncio.run(run())


def test_port_in_use_is_one_clear_line() -> None:
    """The user reads which address it was."""

    async def run() -> None:
        with socket.socket() as other:
            other.bind(("127.0.0.1", 0))
            other.listen()
            port = other.getsockname()[1]
            with pytest.raises(
                TransportError, match=f"cluster address 127.0.0.1:{port} cannot be listened on"
            ):
                await End(1, {2: ("127.0.0.1", port)}, port, 1, "c").network.start()

    asyncio.run(run())


async def serve(port: int, peer_port: int, boot: int) -> None:
    end = End(2, {1: ("127.0.0.1", peer_port)}, port, boot, "c")
    await end.network.start()
    await asyncio.sleep(60)


if __name__ == "__main__":
    asyncio.run(serve(*[int(argument) for argument in sys.argv[1:]]))
