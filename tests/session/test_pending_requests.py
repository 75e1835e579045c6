"""Scripts that run beside the requests of clients."""

from cluster.cluster_time import TICK_MS
from node.session.pending_requests import NoReply, Script, Signal, Task
from tests.node.parts import host_of, requests_of, session_options_of
from tests.node.single_node import SHARD, SingleNode
from tests.session.loopback import Loopback
from tests.session.ready import watched
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits
from tests.sim.steps import wait

METADATA = 0


class Asker:
    """Opens a request to each of two groups, and submits nothing: the test gives the outcomes."""

    def __init__(self) -> None:
        self.node = SingleNode()
        self.frontend = self.node.core.frontend
        self.ids: list[int] = []
        self.seen: list[object] = []
        requests_of(self.frontend).run(self._ask, (METADATA, SHARD))

    def _ask(self, task: Task, groups: tuple[int, ...]) -> Script:
        self.ids = [task.request(group, has_deadline=group == METADATA) for group in groups]
        try:
            for _ in groups:
                self.seen.append((yield))
        except NoReply as error:
            self.seen.append("expired" if error.is_expired else "reset")
            raise

    def answer(self, position: int, value: object) -> None:
        requests_of(self.frontend).answer(self.ids[position], value)


def test_script_gets_each_reply_once_in_the_order_of_arrival() -> None:
    asker = Asker()
    for position, value in ((1, "shard"), (1, "again"), (0, "metadata")):
        asker.answer(position, value)
    assert asker.seen == ["shard", "metadata"]


def test_reset_of_a_group_ends_the_script_and_later_outcomes_are_dropped() -> None:
    for end in (lambda asker: asker.answer(0, "late"), lambda asker: asker.frontend.on_group_reset(METADATA)):
        asker = Asker()
        asker.frontend.on_group_reset(SHARD)
        end(asker)
        assert (asker.seen, asker.frontend.open_requests) == (["reset"], 0)


def test_script_learns_of_its_deadline() -> None:
    asker = Asker()
    asker.node.core.flush(asker.node.now_ms + session_options_of(asker.frontend).request_timeout_ms)
    asker.frontend.tick()
    assert asker.seen == ["expired"]


def _wait_for(task: Task, signal: Signal, seen: list[object], name: str, times: int = 1) -> Script:
    for _ in range(times):
        yield from task.wait(signal)
        seen.append(name)


def test_signal_resumes_those_who_wait_when_it_fires_oldest_first() -> None:
    requests, signal, seen = requests_of(Loopback()), Signal(), list[object]()
    for name in "abc":
        requests.run(_wait_for, signal, seen, name, 2)
    signal.fire_first()
    signal.fire()
    assert (seen, len(requests)) == (["a", "b", "c", "a"], 2)


def test_script_that_an_earlier_one_closes_is_not_resumed() -> None:
    requests, signal, seen = requests_of(Loopback()), Signal(), list[object]()

    def close_the_next(task: Task) -> Script:
        yield from task.wait(signal)
        later.close()

    requests.run(close_the_next)
    later = requests.run(_wait_for, signal, seen, "closed")
    signal.fire()
    assert (seen, len(requests)) == ([], 0)


def test_signal_and_timer_resume_a_script_once() -> None:
    broker, signal, seen = Loopback(), Signal(), list[object]()

    def wait_and_sleep(task: Task) -> Script:
        yield from task.wait(signal, 100)
        yield from task.sleep(1000)
        seen.append(broker.now_ms())

    start_ms = broker.now_ms()
    requests_of(broker).run(wait_and_sleep)
    signal.fire()
    for _ in range(20):
        broker.tick(100)
    assert seen == [start_ms + 1000]


def test_script_of_a_client_that_has_gone_leaves_its_signal() -> None:
    broker, signal, seen = Loopback(), Signal(), list[object]()
    client = watched(broker)
    (session,) = broker.frontend.sessions()
    session.requests.run(_wait_for, signal, seen, "gone", session=session)
    broker.lose(client)
    assert (list(signal.waits), seen, broker.frontend.open_requests) == ([], [], 0)


def test_script_of_a_channel_that_has_ended_leaves_its_signal() -> None:
    broker, signal = Loopback(), Signal()
    watched(broker)
    (session,) = broker.frontend.sessions()
    (channel,) = session.channels.values()
    channel.run(channel.wait(signal))
    assert len(signal.waits) == 1
    channel.end()
    assert (list(signal.waits), broker.frontend.open_requests) == ([], 0)


def test_wait_with_a_deadline_expires_like_a_request() -> None:
    broker, signal = Loopback(), Signal()
    client = watched(broker)
    (session,) = broker.frontend.sessions()
    (channel,) = session.channels.values()
    channel.run(channel.wait(signal, has_deadline=True))
    broker.tick(session_options_of(broker).request_timeout_ms)
    assert ([method.reply_code for method in client.take_methods()], list(signal.waits)) == ([404], [])


def test_node_rests_while_a_script_sleeps_and_still_wakes_it() -> None:
    cluster, woken_ms = SimCluster(1, 1, 1, Limits()), list[int]()
    core = cluster.cores[1]

    def sleep(task: Task) -> Script:
        yield from task.sleep(8_000)
        woken_ms.append(core.now_ms() - start_ms)

    wait(cluster, 1_000)
    start_ms = core.now_ms()
    requests_of(core).run(sleep)
    wait(cluster, 7_000)
    assert host_of(core).idle_mode.is_possible()
    wait(cluster, 2_000)
    assert 8_000 <= woken_ms[0] <= 8_000 + TICK_MS
