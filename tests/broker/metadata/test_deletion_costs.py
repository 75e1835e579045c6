"""Deleting an exchange or a vhost takes no work for what stays, and leaves nothing to the garbage collector."""

import gc

import pytest

from node.broker.metadata import changes
from node.broker.metadata.graph import Binding
from node.broker.metadata.machine import MetadataMachine
from tests.counting import counted
from tests.multiplying.work_scenes import Replica


def with_exchanges(count: int, kind: str = "topic") -> Replica:
    """Each has an alternate exchange of its own, and is bound to the first one and to itself."""
    replica = Replica(MetadataMachine(1))
    replica.run(changes.add_vhost(0, "v"))
    for name in map(str, range(count)):
        flags = {"durable": True, "auto_delete": False, "internal": False}
        replica.run(
            changes.declare_exchange(
                0, "v", name, kind, arguments={"alternate-exchange": f"a{name}"}, **flags
            ),
            *[changes.bind_exchange(0, "v", name, source, f"a.*.{name}.#", {}) for source in ("0", name)],
        )
    return replica


def test_deleting_an_exchange_does_not_look_at_the_alternates_of_others() -> None:
    lines = []
    for replica in (with_exchanges(10), with_exchanges(100)):
        with counted() as work:
            replica.run(changes.delete_exchange(0, "v", "1", if_unused=False))
        lines.append(work.lines)
    assert lines[0] == lines[1]


@pytest.mark.parametrize("is_restored", [False, True])
def test_bindings_of_a_deleted_vhost_are_freed_without_the_collector(is_restored: bool) -> None:
    def binding_count() -> int:
        return sum(
            [isinstance(each, Binding) and each.source.record.vhost == "v" for each in gc.get_objects()]
        )

    replicas = [with_exchanges(3, kind) for kind in ("topic", "direct", "fanout", "headers", "x-rtopic")]
    gc.collect()
    gc.disable()
    try:
        before = binding_count()
        for replica in replicas:
            if is_restored:
                replica.machine.restore(replica.machine.checkpoint(full=True))
                replica.machine.restore([])
            else:
                replica.run(changes.delete_vhost(0, "v"))
        assert before - binding_count() == 5 * len(replicas)
    finally:
        gc.enable()
