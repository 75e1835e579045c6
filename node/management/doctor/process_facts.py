"""What each process tells the doctor of its settings, its machine and its clients. It tells no secret."""

import asyncio
import os
import re
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster.roster import node_name_of
from cluster.types import Query
from node.auth.client_address import is_loopback
from node.broker.metadata.audit.facts import is_temporary
from node.config.addresses import Address
from node.config.link_targets import ANYWHERE
from node.config.settings import SECRETS, Config
from node.management.api.request import ManagedNode
from node.management.view.node import NodeView
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.system.cooperative import yield_if_due
from node.system.mounts import file_system_of

USERS_MAX: Final = 100
"""For each habit, a process names so many users."""
PLAIN_PORTS: Final = {
    "amqp": (5672, 5671),
    "http": (15672, 15671),
    "mqtt": (1883, 8883),
    "web_mqtt": (15675, 15676),
    "stomp": (61613, 61614),
    "web_stomp": (15674, 15673),
    "stream": (5552, 5551),
}
"""By setting, the usual ports without and with TLS. The setting of the latter ends with a further s."""
_URL_WITH_PASSWORD: Final = re.compile(r"://[^/@:]*:[^/@]+@")


class Checkup(Query, about="checkup"):
    """One row, the `ProcessFacts`. Clients count only in `vhosts`; None: in all."""

    vhosts: list[str] | None = None


class ProcessFacts(NamedTuple):
    """New fields go last and have a default; see `read_row`.

    Args:
        device: that of the data directory.
        retained_bytes_max: 0 without MQTT.
        unused: it keeps the later fields where the last release has them.
        without_tls: the plain ports that have no counterpart with TLS.
        exposed: the plain ports that other machines can reach.
        habits: by the name of a habit of clients, the users who have it, as pairs of vhost and user.
        boot_id: that of the kernel, which the containers of a machine share. Empty if it is unknown.
        is_host_set: `host` is the operator's word, and not just the host name, which each container has for itself.
    """

    name: str
    host: str
    file_system: str
    device: int
    message_bytes_max: int
    retained_bytes_max: int
    trusts_loopback: bool
    has_local_proxy: bool
    unused: bool
    without_tls: Sequence[str]
    exposed: Sequence[str]
    has_cluster_tls: bool
    secret_flags: Sequence[str]
    links_anywhere: bool
    has_external_users: bool
    habits: dict[str, list[Sequence[str]]]
    has_short_cookie: bool = False
    boot_id: str = ""
    is_host_set: bool = False

    @property
    def node(self) -> str:
        return node_name_of(self.name)


async def answer_checkup(managed: ManagedNode, query: Checkup) -> AsyncIterator[list[Any]]:
    config = managed.config()
    plain = {name: addresses for name in PLAIN_PORTS if (addresses := getattr(config, name))}
    has_mqtt = any((config.mqtt, config.mqtts, config.web_mqtt, config.web_mqtts))
    yield [
        ProcessFacts(
            managed.stats.local.name,
            config.host_label,
            *await asyncio.to_thread(file_system_of, config.data),
            message_bytes_max=config.message_size_bytes_max,
            retained_bytes_max=config.mqtt_retained_bytes_max * has_mqtt,
            trusts_loopback=config.trust_loopback,
            has_local_proxy=any(each.is_loopback for each in config.proxy_protocol_from),
            unused=False,
            without_tls=[name for name in plain if not getattr(config, f"{name}s")],
            exposed=[name for name, addresses in plain.items() if not all(map(_is_local, addresses))],
            has_cluster_tls=config.cluster_certificate_file is not None,
            secret_flags=secret_flags(_command_line(managed.status.status().pid)),
            links_anywhere=config.link_targets == (ANYWHERE,),
            has_external_users=_has_external_users(config),
            has_short_cookie=config.formation.has_short_cookie,
            boot_id=_boot_id(),
            is_host_set=bool(config.host),
            habits=await _survey_clients(managed, query.vhosts),
        )
    ]


def _is_local(address: Address) -> bool:
    return address.host == "localhost" or is_loopback(address.host)


def _has_external_users(config: Config) -> bool:
    return bool(config.oauth_resource_server_id or config.ldap_servers or config.auth_http_user_url)


def _boot_id() -> str:
    with suppress(OSError):
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    return ""


def _command_line(pid: int) -> list[str]:
    """As the other users of the machine see it."""
    with suppress(OSError):
        return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")
    return []


def secret_flags(words: Sequence[str]) -> list[str]:
    """The flags of a command line whose values are secrets, or URLs with a password."""
    found = []
    for word, following in zip(words, [*words[1:], ""], strict=False):
        flag, equals, value = word.partition("=")
        name, value = flag.removeprefix("--").replace("-", "_"), value if equals else following
        is_setting = flag.startswith("--") and name in Config.model_fields
        if is_setting and value and (name in SECRETS or _URL_WITH_PASSWORD.search(value)):
            found.append(flag)
    return found


async def _survey_clients(managed: ManagedNode, vhosts: list[str] | None) -> dict[str, list[Sequence[str]]]:
    """The node's own clients, such as those of the HTTP API, have no name and do not count."""
    view, visible = managed.view, None if vhosts is None else set(vhosts)
    users: dict[tuple[str, str, str], None] = {}
    counts = Counter[str]()
    for session in view.clients.sessions():
        await yield_if_due()
        is_visible = visible is None or session.vhost in visible
        if session.ended or not (session.vhost and is_visible and managed.stats.local.name_of(session.conn)):
            continue
        for habit in _habits_of(view, session):
            if (
                habit
                and counts[habit] < USERS_MAX
                and (key := (habit, session.vhost, session.user)) not in users
            ):
                users[key] = None
                counts[habit] += 1
            await yield_if_due()
    return {habit: [key[1:] for key in users if key[0] == habit] for habit in counts}


def _habits_of(view: NodeView, session: ClientSession) -> Iterator[str]:
    """It yields "" where it has worked without a result."""
    stored = view.metadata.accounts.user(session.user) if session.grant is None else None
    if session.login_tags if stored is None else stored.tags:
        yield "has_tags"
    if "AMQP 0-9" not in session.protocol and "STOMP" not in session.protocol:
        return  # the other protocols have credit, and no mode without answers that a client gets by default
    for row in session.channel_rows():
        is_safe = row.get("confirm", True) or row["transactional"]
        yield "" if is_safe or "publish" not in row["traffic"] else "lacks_confirms"
    for consumer in session.consumers():
        yield _habit_of_consumer(view, session, consumer)


def _habit_of_consumer(view: NodeView, session: ClientSession, consumer: ClientConsumer) -> str:
    record = view.metadata.topology.queue_by_uid(consumer.uid)
    if record is None or consumer.writer is None or record.settings.is_stream:
        return ""
    if not session.consumer_row(consumer)["ack_required"]:
        return "" if is_temporary(record) else "lacks_acks"
    shared = consumer.writer.limit
    is_bounded = (
        consumer.limits.prefetch or (shared is not None and shared.prefetch) or record.settings.unacked_max
    )
    return "" if is_bounded else "lacks_prefetch"
