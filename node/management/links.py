"""Links, for the HTTP API and the definitions: their rows in the whole cluster, and the commands of a caller."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from cluster.types import Query
from node.broker.events import INTERNAL_USER
from node.broker.metadata import changes
from node.broker.metadata.policies.parameter import ParameterKey
from node.broker.metadata.records import LinkAction, LinkCreator, LinkPermissions, LinkProgress
from node.links.catalog import LinkId
from node.links.federation.permissions import check_upstream_access
from node.links.federation.upstreams import UPSTREAM_SET, selected_members
from node.links.kinds import COMPANION_PARSERS, KINDS
from node.links.link import STOP_TIMEOUT_MS
from node.links.manager import TICK_MS, LinkManager
from node.links.notes import forget_former_source, former_sources_in, memo_in, save_memo
from node.links.permissions import UNCHECKED_CREATOR_REFUSAL, check_creator, is_unchecked
from node.links.spec import LinkParameter
from node.management.interfaces import Caller, Command
from node.management.queries import LATE_PEER_TIMEOUT_S, Queries
from node.management.view.node import NodeView
from node.system.cooperative import map_cooperatively

STOP_S_MAX: Final = (STOP_TIMEOUT_MS + 4 * TICK_MS) / 1000
"""By then an owner has aborted a link that does not stop."""
LONG_POLL_MS: Final = int(1000 * LATE_PEER_TIMEOUT_S) // 2
"""An owner holds its answer for so long. If it took longer, it could count as unreachable, and so as stopped."""


class ListLinks(Query, about="links"):
    """The rows of the links that a node owns: see `link_row`."""


class LinksBehind(Query, about="links behind"):
    """One row if `LinkManager.is_behind` holds for this entry of the metadata, and else none."""

    index: int


async def await_stopped(queries: Queries, index: int) -> None:
    """Wait until the owners have stopped the links that a change, up to this entry, has ended or replaced.

    An owner that is cut off does not respond, but it has lost its lease by now, and so its links send nothing.
    """
    with suppress(TimeoutError):
        async with asyncio.timeout(STOP_S_MAX):
            while (await queries.ask_all(LinksBehind(index))).rows:
                pass  # an owner that is behind has held its answer


async def answer_links_behind(
    run_script: Callable[..., Awaitable[object]], links: LinkManager | None, query: LinksBehind
) -> AsyncIterator[list[bool]]:
    """An owner that is behind answers as soon as a link has stopped, or after `LONG_POLL_MS`."""
    if links is not None and links.is_behind(query.index):
        await run_script(links.await_progress, query.index, LONG_POLL_MS)
        yield [True] if links.is_behind(query.index) else []


async def cluster_links(queries: Queries, manager: LinkManager | None) -> list[dict[str, Any]]:
    """One row for each link, also for one that has no owner now."""
    if manager is None:
        return []
    reported = await queries.ask_all(ListLinks())
    rows = {LinkId(*[row[name] for name in LinkId._fields]): row for row in reported.rows}
    return [*rows.values(), *await map_cooperatively(lambda row: row, manager.unreported_rows(rows))]


def check_link_parameter(names: ParameterKey, value: Any) -> None:
    """Raises ValueError if the parameter is one of links, and they cannot use its value."""
    vhost, component, _ = names
    if parse := KINDS[component].parse if component in KINDS else COMPANION_PARSERS.get(component):
        parse(vhost, value)


class LinkChanges:
    """Builds the commands of one caller. Without one, they are for the node's definitions file."""

    def __init__(self, view: NodeView, caller: Caller | None) -> None:
        self._view = view
        self._is_administrator = caller is None or "administrator" in caller.tags
        permissions = LinkPermissions.ALL if self._is_administrator else LinkPermissions.NONE
        if caller is not None and caller.grant is None:
            permissions = LinkPermissions.OF_USER
        self._creator = LinkCreator(INTERNAL_USER if caller is None else caller.name, permissions)

    def check(self, names: ParameterKey, value: Any) -> None:
        """Like `check_link_parameter`, and whether the caller may set up these links."""
        check_link_parameter(names, value)
        vhost, component, _ = names
        if component in KINDS:
            uris = KINDS[component].parse(vhost, value).uris
            check_creator(self._view.metadata, self._creator, uris, is_administrator=self._is_administrator)
            if not self._view.options.trusts_external_link_creators and is_unchecked(self._creator, uris):
                raise ValueError(UNCHECKED_CREATOR_REFUSAL)
        elif component == UPSTREAM_SET and not self._is_administrator:
            members = {each["upstream"] for each in value}
            check_upstream_access(self._view.metadata, self._creator, vhost, members.__contains__)

    def check_policy(self, vhost: str, definition: dict[str, Any]) -> None:
        """Raises ValueError if the caller may not use the upstreams that it selects."""
        if not self._is_administrator:
            selected = partial(selected_members, self._view.metadata, vhost, definition)
            check_upstream_access(self._view.metadata, self._creator, vhost, selected)

    def set(self, names: ParameterKey, value: Any, *, is_paused: bool = False) -> Command:
        """For any parameter that was checked."""
        if names[1] == UPSTREAM_SET:
            return self.with_author(names, self.store(names, value))
        if names[1] not in KINDS:
            return self.store(names, value)
        command = partial(changes.set_link, key=self._new_key(), creator=self._creator, is_paused=is_paused)
        memo = self._memo_for_change(names, value)
        return lambda request_id: command(request_id, *names, value) + memo

    def _memo_for_change(self, names: ParameterKey, value: Any) -> changes.Parts:
        """The command by which the links take over what waits for them, if they need one. Raises 406."""
        vhost, component, name = names
        metadata, kind = self._view.metadata, KINDS[component]
        record, stored = metadata.links.get(*names), metadata.parameters.get(*names)
        if record is None or stored is None:
            return ()
        try:
            settings = kind.parse(vhost, stored.value)
        except ValueError:  # an earlier release took it, and so it has no link
            return ()
        old = LinkParameter(vhost, name, settings, record.key, memo_in(metadata.links.notes(names)))
        memo = kind.memo_for_change(old, kind.parse(vhost, value), record.revision + 1)
        return () if memo is None else save_memo(record, memo)

    def forget_former_sources(self, names: ParameterKey) -> Command | None:
        """Give up their drains, and delete their buffers. None: the parameter has none."""
        links = self._view.metadata.links
        record, drains = links.get(*names), [name for name, _ in former_sources_in(links.notes(names))]
        if record is None or not drains:
            return None
        forget = tuple(part for name in drains for part in forget_former_source(record, name))
        # Only for its reply: it adds nothing to the counts of a link, whose row goes with its drain.
        link = f"{KINDS[record.component].type} {drains[0]}"
        return lambda request_id: (
            changes.save_link_progress(request_id, record, link, LinkProgress()) + forget
        )

    def with_author(self, names: ParameterKey, command: Command) -> Command:
        """For the command that sets a policy or a set. It then selects only what the caller may read, also later."""
        author = (
            self._creator._replace(permissions=LinkPermissions.ALL)
            if self._is_administrator
            else self._creator
        )
        return lambda request_id: command(request_id) + changes.set_author(*names, author)

    def store(self, names: ParameterKey, value: Any) -> Command:
        """Set a parameter that starts nothing. If it `has_links`, they would be deleted."""
        return lambda request_id: changes.set_parameter(request_id, *names, value)

    def has_links(self, names: ParameterKey) -> bool:
        return self._view.metadata.links.get(*names) is not None

    def control(self, names: ParameterKey, action: LinkAction) -> Command:
        command = partial(changes.control_link, action=action, key=self._new_key(), creator=self._creator)
        return lambda request_id: command(request_id, *names)

    def _new_key(self) -> int:
        return int.from_bytes(self._view.random_bytes(8), "big") >> 1 or 1
