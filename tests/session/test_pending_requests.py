"""Scripts that run beside the requests of clients."""

from node.session.pending_requests import NoReply, Runner, Script
from tests.node.single_node import SHARD, SingleNode

METADATA = 0


class Asker:
    """Opens a request to each of two groups, and submits nothing: the test gives the outcomes."""

    def __init__(self) -> None:
        self.node = SingleNode()
        self.frontend = self.node.core.frontend
        self.ids: list[int] = []
        self.seen: list[object] = []
        self.frontend.context.requests.run(self._ask, (METADATA, SHARD))

    def _ask(self, runner: Runner, groups: tuple[int, ...]) -> Script:
        self.ids = [runner.request(group, has_deadline=group == METADATA) for group in groups]
        try:
            for _ in groups:
                self.seen.append((yield))
        except NoReply as error:
            self.seen.append("expired" if error.is_expired else "reset")
            raise

    def answer(self, position: int, value: object) -> None:
        self.frontend.context.requests.answer(self.ids[position], value)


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
    asker.node.core.flush(asker.node.now_ms + asker.frontend.context.options.request_timeout_ms)
    asker.frontend.tick()
    assert asker.seen == ["expired"]
