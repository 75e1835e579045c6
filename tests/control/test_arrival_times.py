"""The age of a queue that has moved."""

from tests.sim.scenarios.moving import arrive, begin, with_queue
from tests.sim.steps import record_of, step


def test_only_copied_messages_need_a_read_and_it_does_not_wait_for_the_disk():
    cluster, client = with_queue()
    core, disk, uid = cluster.cores[1], cluster.world.nodes[1].disk, record_of(cluster).uid

    def replace_message() -> None:
        client.amqp.purge(1, "q")
        step(cluster, client, 100)
        client.amqp.publish(1, "", "q", b"")
        step(cluster, client, 100)

    def arrival_ms(*, is_cold: bool) -> int:
        group, is_warm, disk.is_cold = record_of(cluster).group, disk.is_cold, lambda *_: is_cold
        found = core.arrival_times.of(group, uid, core.shards[group].first_waiting(uid)[:3])
        disk.is_cold = is_warm
        return found

    replace_message()
    for _ in range(2):
        first_ms = arrival_ms(is_cold=True)
        arrive(cluster, begin(cluster)[1])
        assert [arrival_ms(is_cold=each) for each in (True, False, True)] == [0, first_ms, first_ms]
        for is_cold in (False, True):
            replace_message()
            assert arrival_ms(is_cold=is_cold) > first_ms
