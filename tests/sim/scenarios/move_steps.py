"""The steps of a queue's move, for scenarios that strike at one of them."""

from collections.abc import Callable

from node.broker.metadata.records import MovePhase
from node.broker.queues.moves.incoming import IncomingCopy
from node.broker.queues.moves.states import NO_STATE, MoveState, MoveStates, Stage
from node.core import NodeCore
from node.session.topology.moving_queues import CutoverProgress
from tests.sim.cluster import SimCluster
from tests.sim.steps import record_of

STEPS = (
    "plan",
    "messages",
    "rows",
    "begin",
    "stop",
    "seal",
    "last round",
    "import",
    "switch",
    "claim",
    "end",
    "trim",
)


def steps_of(cluster: SimCluster) -> dict[str, Callable[[NodeCore], object]]:
    """Whether a node has applied each step of the first move of `q`."""
    uid, source = record_of(cluster).uid, record_of(cluster).group
    target, tokens = source % cluster.shards + 1, set[int]()

    def state(core: NodeCore, group: int) -> MoveState:
        return core.shards[group].state_of(MoveStates).get(uid) if group in core.shards else NO_STATE

    def copy(core: NodeCore) -> IncomingCopy:
        copies = core.shards[target].state_of(MoveStates).incoming.by_uid if target in core.shards else {}
        return copies.get(uid) or IncomingCopy()

    def has_joined(core: NodeCore) -> bool:
        local = core.frontend.moves._local.get(uid)
        return local is not None and local.progress is not CutoverProgress.NOTHING

    def is_in_last_round(core: NodeCore) -> bool:
        if not any(state(each, source).stage is Stage.SEALED for each in cluster.cores.values()):
            tokens.add(copy(core).head.token)
        return copy(core).head.token not in tokens

    return {
        "nothing": lambda _: True,
        "plan": lambda core: core.metadata.moves.plans,
        "messages": lambda core: copy(core).places.blocks,
        "rows": lambda core: copy(core).rows,
        "begin": lambda core: core.metadata.moves.active,
        "join": has_joined,
        "stop": lambda core: state(core, source).move,
        "seal": lambda core: state(core, source).stage is Stage.SEALED,
        "last round": is_in_last_round,
        "import": lambda core: state(core, target).move,
        "switch": lambda core: core.metadata.moves.last(uid).phase is MovePhase.SWITCHED,
        "claim": lambda core: state(core, target).move and not state(core, target).nodes,
        "end": lambda core: (
            core.metadata.topology.queue_by_uid(uid).group == target and not core.metadata.moves.active
        ),
        "trim": lambda core: (
            state(core, source).stage is Stage.SEALED and not core.shards[source].is_sealed(uid)
        ),
        "all": lambda _: False,
    }


def keepers(cluster: SimCluster, uid: int) -> set[int]:
    """The shards that have a queue in any form: in service, sealed, expired or as a copy."""
    return {
        gid
        for node in cluster.running()
        for gid, machine in cluster.cores[node].shards.items()
        if uid
        in (*machine.stored_queues(), *machine._engine.expired, *machine.state_of(MoveStates).incoming.by_uid)
    }
