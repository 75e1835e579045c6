"""Builds the core of a node from its configuration."""

import hashlib
import random
import secrets
import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from cluster.cluster_time import TICK_MS
from cluster.multiraft.host import HostOptions
from cluster.replication.checkpoint import StagedCheckpoint
from cluster.replication.spill import SpillFile
from cluster.replication.steps import TURN_NS, TurnBudget
from cluster.replication.version import FLOOR
from cluster.types import METADATA_GROUP
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.machine import QueueMachine
from node.broker.version import NEWEST
from node.config.auth_backends import REMOTE_BACKENDS
from node.config.settings import Config
from node.control.usage_reports import DiskGauges, Space
from node.core import NodeCore
from node.limits import ASSEMBLY_MEMORY_DIVISOR, SUBMITTED_BYTES_MAX
from node.runtime.local_roster import LocalRoster
from node.runtime.protocols import services_of
from node.session.context import SessionOptions
from node.session.control_loop import Service
from node.storage.log_store import LmdbStore
from node.system.cooperative import yield_to_loop
from node.system.processor import processor_ms
lazy from node.session.clients.handovers import Handovers


async def load_checkpoints(node: int, store: LmdbStore) -> dict[int, StagedCheckpoint]:
    """Do the slow part of `make_core` in time slices. That refuses the versions which are left out here."""
    by_group = {}
    for group in store.groups():
        meta = store.view(group).snapshot_meta()
        if meta.index and meta.machine_version <= NEWEST:
            machine = MetadataMachine(node) if group == METADATA_GROUP else QueueMachine(node)
            loaded = by_group[group] = StagedCheckpoint(meta, machine)
            steps, budget = loaded.read(store.rows(group)), TurnBudget(time.perf_counter_ns)
            while not budget.run(group, steps, TURN_NS):
                await yield_to_loop()
    return by_group


def _services_of(config: Config, core: NodeCore) -> list[Service]:
    services = services_of(config, core)
    return [Handovers(core.frontend), *services] if config.processes > 1 else services


def make_core(
    config: Config,
    local: LocalRoster,
    store: LmdbStore,
    spill_file: SpillFile,
    *,
    boot: int,
    marks: Mapping[int, int],
    now_ms: int,
    loaded: dict[int, StagedCheckpoint],
    memory_bytes: int,
    is_new_cluster: bool = False,
) -> NodeCore:
    """`boot` is the epoch of this process, `marks` the last known high-water marks of the peers' stores."""
    host = HostOptions(
        node=local.node,
        roster=local.roster,
        boot=boot,
        election_ticks=max(2, config.election_timeout_ms // TICK_MS),
        heartbeat_ticks=max(1, config.raft_heartbeat_ms // TICK_MS),
        silent_ms_max=config.session_grace_ms,
        dead_node_ms=config.dead_node_timeout_s * 1000,
        marks=dict(marks),
        version=NEWEST,
        floor=FLOOR,
        holds_upgrade=config.hold_upgrade,
        is_new_cluster=is_new_cluster,
        copy_bytes_per_s_max=config.copy_bytes_per_s_max,
        processor_ms=processor_ms,
        work_clock_ns=time.perf_counter_ns,
        loaded=loaded,
    )
    rng = random.SystemRandom()
    return NodeCore(
        host,
        replace(
            session_options(config, memory_bytes),
            cluster_id=hashlib.sha256(local.cluster.encode()).hexdigest()[:16],
        ),
        store,
        draw=rng.randint,
        draw_bytes=secrets.token_bytes,
        now_ms=now_ms,
        services=partial(_services_of, config),
        disk=DiskGauges(
            store.log_bytes,
            partial(_bytes_until_disk_alarm, config, store),
            partial(_bytes_left_for_move, store),
            partial(_space_of, config, store),
        ),
        spill_file=spill_file,
        moves_queues=config.move_queues,
    )


def session_options(config: Config, memory_bytes: int) -> SessionOptions:
    # However small the node is, two messages of the greatest size fit.
    share_bytes = max(memory_bytes // ASSEMBLY_MEMORY_DIVISOR, 2 * config.message_size_bytes_max)
    return SessionOptions(
        node_bytes_max=min(share_bytes, SUBMITTED_BYTES_MAX),
        budget_bytes_max=share_bytes,
        consumer_timeout_ms=config.consumer_timeout_ms,
        loopback_users=config.loopback_users,
        takes_tokens=bool(config.oauth_resource_server_id),
        has_remote_users=any(step.authz in REMOTE_BACKENDS for step in config.auth_backends),
        events_need_tag=config.events_need_tag,
        trusts_external_link_creators=config.trust_external_link_creators,
        audit_bytes_max=config.audit_bytes_max,
        audit_age_s_max=config.audit_age_s_max,
    )


def _bytes_until_disk_alarm(config: Config, store: LmdbStore) -> int:
    """How far the disk alarm was at the last measurement; negative while it is on."""
    space = store.environment.space
    return space.free_bytes - max(config.disk_free_bytes_min, space.low_bytes)


def _space_of(config: Config, store: LmdbStore) -> Space:
    space = store.environment.space
    is_disk = space.reachable_bytes < space.map_bytes
    size_bytes = space.node_bytes_max if is_disk else space.map_bytes
    used_bytes = min(space.reachable_bytes, space.map_bytes) - space.free_bytes
    return Space(size_bytes - max(config.disk_free_bytes_min, space.low_bytes), is_disk, used_bytes)


def _bytes_left_for_move(store: LmdbStore) -> int:
    """A move stops well before the store is full, for then it would hollow no entries."""
    space = store.environment.space
    return space.free_bytes - space.low_bytes // 2
