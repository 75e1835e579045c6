"""Makes free text, such as a log line, safe to give away.

A line can quote whatever a client has sent, and no pattern tells a secret from other text. So a word stays only if it
is known to be harmless: Warren's own source has it, it is a number, or it names something of the cluster. A quotation
stays only if all of it is such a name.
"""

import asyncio
import errno
import os
import re
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final

import cluster
import node
from node.broker.metadata.audit.facts import HIDDEN
from node.management.view.node import NodeView
from node.sizes import Holder
from node.system.cooperative import map_cooperatively, yield_if_due

_WORD: Final = r"""[^\s()\[\]{}<>,;:'"`]+"""
_QUOTATION: Final = r"""(?<!\w)b?(?P<quote>['"])(?P<quoted>(?:\\.?|[^\\])*?)(?:(?P=quote)(?!\w)|\Z)"""
"""A line may be cut off before the closing quote."""
_URI: Final = r"\b\w+://\S+"
_PIECE: Final = re.compile(f"{_QUOTATION}|{_URI}|{_WORD}", re.DOTALL)
_NUMBER: Final = re.compile(r"-?\d{1,13}(\.\d{1,6}){0,3}(\.dev\d+|%)?")


class WordFilter:
    """`names` may stand anywhere. So may the paths below the `directories`."""

    def __init__(
        self, vocabulary: frozenset[str], names: set[str], directories: tuple[str, ...] = ()
    ) -> None:
        self._vocabulary = vocabulary
        self._names = names
        self._directories = directories

    def with_settings(self, settings: dict[str, Any]) -> "WordFilter":
        """Also allow what a node's settings show."""
        words = set(re.findall(_WORD, str(list(settings.values()))))
        return WordFilter(self._vocabulary | words, self._names, (f"{settings['data']}/",))

    def text(self, text: str) -> str:
        return text if text in self._names else _PIECE.sub(self._piece, text)

    async def value(self, value: Any) -> Any:
        """Filter each text in a JSON value. The keys of objects must be Warren's own."""
        await yield_if_due()
        if isinstance(value, dict):
            return {key: await self.value(each) for key, each in value.items()}
        if isinstance(value, list | tuple):
            return [await self.value(each) for each in value]
        return self.text(value) if isinstance(value, str) else value

    def _piece(self, match: re.Match[str]) -> str:
        piece = match[0]
        if quote := match["quote"]:
            return piece if match["quoted"] in self._names else f"{quote}{HIDDEN}{quote}"
        word = piece.rstrip(".")
        is_known = word in self._vocabulary or word in self._names or word.startswith(self._directories)
        return piece if is_known or _NUMBER.fullmatch(word) else HIDDEN


def filter_for(names: Iterable[str]) -> WordFilter:
    """Where there is no metadata. It blocks while it reads the source."""
    return WordFilter(_vocabulary(), {"", *names})


async def make_filter(view: NodeView) -> WordFilter:
    names = {"", *map(str, Holder)}
    await map_cooperatively(names.add, _names_in(view))
    return WordFilter(await asyncio.to_thread(_vocabulary), names)


def _names_in(view: NodeView) -> Iterator[str]:
    """The queue of an MQTT session is left out, because its name has the client id."""
    metadata = view.metadata
    for member in list(view.cluster.roster.members.values()):
        profile = member.profile
        yield from (profile.name, profile.node_name, profile.host, profile.zone, profile.address)
        yield profile.address.rpartition(":")[0]
    yield from (each.name for each in view.standbys())
    yield from (each.name for each in metadata.accounts.users())
    for vhost in metadata.vhosts.names():
        yield vhost
        for record in metadata.topology.queues(vhost):
            yield "" if metadata.subscribers.is_session_queue(record.uid) else record.name
        yield from (each.name for each in metadata.topology.exchanges(vhost))
        for parameter in metadata.parameters.in_vhost(vhost):
            yield from (parameter.component, parameter.name)
        for is_operator in (False, True):
            yield from (each.name for each in metadata.policies.in_vhost(vhost, is_operator=is_operator))


@cache
def _vocabulary() -> frozenset[str]:
    """The words of Warren's source and of the system's errors, with the qualified names that faults give as a place."""
    words = set(re.findall(_WORD, " ".join(map(os.strerror, errno.errorcode))))
    for package in (node, cluster):
        for file in Path(package.__path__[0]).rglob("*.py"):
            source = file.read_text(encoding="utf-8")
            words.update([each.rstrip(".") for each in re.findall(_WORD, source)])
            words.update(_method_names(source))
    return frozenset(words)


def _method_names(source: str) -> Iterator[str]:
    owner = ""
    for class_name, method in re.findall(r"(?m)^(?:class (\w+)|    (?:async )?def (\w+))", source):
        owner = class_name or owner
        yield f"{owner}.{method}" if method else owner
