"""Sorts a burst into bundles by cached plans, in plain Python: the specification of `_sorter.pyx`, and its fallback.

Applications put ids into their routing keys, so a cache by key would never hit. A **key class** is an exchange, and
the signatures of the bindings that a key matches there and in the exchanges behind it, and whether a topic permission
allows the key. All keys of a class go the same way. The signatures are in the exchanges' own indexes, so a bind
rebuilds nothing.
"""

from collections.abc import Hashable
from typing import Final

from cluster.replication.histogram import Histogram
from node.broker.topics.names import TEMPORARY_KEY_PREFIX
from node.message.published_run import SPECIAL_FLAG, PublishedRun
from node.session.flow_control.accounting import RUN_BYTES
from node.session.publishing.bundler import Bundler
from node.session.publishing.route_cache import CacheEntry, Indexes

TRIE_PATHS_MAX: Final = 32
"""A key that follows more paths of a trie at once has no class. It is matched once, and cached by itself."""
_CLASSLESS_KEY_PREFIXES: Final = (b"$", TEMPORARY_KEY_PREFIX.encode())


def sort_runs(  # noqa: PLR0917 - called for each burst
    runs: list[PublishedRun],
    start: int,
    cached: dict[Hashable, CacheEntry],
    indexes: Indexes,
    bundler: Bundler,
    sizes: Histogram,
) -> tuple[int, int]:
    """Add the runs from index `start` on to their bundles, up to the first whose plan is not cached.

    Returns:
        The index of that run, and how many messages were added. They are counted in their entries, and in `sizes`.
    """
    published = 0
    for at in range(start, len(runs)):
        args, count, packed = runs[at]
        entry = cached.get(args)
        if entry is None and not args[-1] & SPECIAL_FLAG and (key := key_class(args, indexes)):
            entry = cached.get(key)
        if entry is None:
            return at, published
        entry.count += count
        bundler.add(entry.plan, count, packed, len(packed) + RUN_BYTES)
        sizes.add(len(packed) / count, count)
        published += count
    return len(runs), published


def key_class(args: bytes, indexes: Indexes) -> tuple[Hashable, ...] | None:
    """The class of the routing key in the arguments of a run. None: it has none, or its exchange has no `indexes`.

    A key that is no UTF-8, or that begins with `$`, has no class, because it may have to be refused. Nor has that of a
    temporary topic, which does not follow the wildcards that it matches.
    """
    key_at = 1 + args[0]
    exchange, encoded = args[1:key_at], args[key_at + 1 : -1]
    searched = indexes.get(exchange)
    if searched is None or encoded.startswith(_CLASSLESS_KEY_PREFIXES):
        return None
    try:
        routing_key = encoded.decode()
    except UnicodeDecodeError:
        return None
    signatures: list[Hashable] = [exchange]
    for index in searched:
        if isinstance(index, dict):
            signatures.append(index.get(routing_key))
        elif callable(index):
            signatures.append(index(routing_key))
        elif (reached := index.match_within_limit(routing_key, TRIE_PATHS_MAX)) is None:
            return None
        else:
            signatures += [node.signature for node in reached if node.signature is not None]
            signatures.append(None)  # the end of this index's signatures
    return tuple(signatures)
