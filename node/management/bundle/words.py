"""Makes free text, such as a log line, safe to give away.

A line can quote whatever a client has sent, and no pattern tells a secret from other text. So a word stays only if it
is known to be harmless: it is part of one of Warren's own sentences, it is a number, or it names something of the
cluster. A quotation stays only if all of it is such a name.
"""

import asyncio
import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from node.broker.metadata.audit.facts import HIDDEN
from node.management.bundle.phrases import PIECE, WORD, Phrasebook, own_phrases
from node.management.view.node import NodeView
from node.sizes import Holder
from node.system.cooperative import map_cooperatively, yield_if_due

_NUMBER: Final = re.compile(r"-?\d{1,13}(\.\d{1,6}){0,3}(\.dev\d+|%)?")


class WordFilter:
    """`names` may stand anywhere. So may, outside quotations, the `words` and the paths below the `directories`."""

    def __init__(
        self,
        phrases: Phrasebook,
        names: set[str],
        words: Iterable[str] = (),
        directories: tuple[str, ...] = (),
    ) -> None:
        self._phrases = phrases
        self._names = names
        self._words = set(words)
        self._directories = directories

    def with_settings(self, settings: dict[str, Any]) -> WordFilter:
        """Also allow what a node's settings show."""
        words = re.findall(WORD, str(list(settings.values())))
        return WordFilter(self._phrases, self._names, words, (f"{settings['data']}/",))

    def text(self, text: str) -> str:
        if text in self._names:
            return text
        pieces = list(PIECE.finditer(text))
        positions = self._phrases.own_positions(tuple([each[0].rstrip(".") for each in pieces]))
        own_starts = {pieces[position].start() for position in positions}
        return PIECE.sub(lambda piece: piece[0] if piece.start() in own_starts else self._piece(piece), text)

    async def value(self, value: Any) -> Any:
        """Filter each text in a JSON value. The keys of objects must be Warren's own."""
        await yield_if_due()
        if isinstance(value, dict):
            return {key: await self.value(each) for key, each in value.items()}
        if isinstance(value, list | tuple):
            return [await self.value(each) for each in value]
        return self.text(value) if isinstance(value, str) and not self._phrases.is_value(value) else value

    def _piece(self, match: re.Match[str]) -> str:
        piece = match[0]
        if quote := match["quote"]:
            return piece if match["quoted"] in self._names else f"{quote}{HIDDEN}{quote}"
        word = piece.rstrip(".")
        is_known = word in self._names or word in self._words or word.startswith(self._directories)
        return piece if is_known or self._phrases.is_term(word) or _NUMBER.fullmatch(word) else HIDDEN


def filter_for(names: Iterable[str]) -> WordFilter:
    """Where there is no metadata. It blocks while it reads the source."""
    return WordFilter(own_phrases(), {"", *names})


async def make_filter(view: NodeView) -> WordFilter:
    names = {"", *map(str, Holder)}
    await map_cooperatively(names.add, _names_in(view))
    return WordFilter(await asyncio.to_thread(own_phrases), names)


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
