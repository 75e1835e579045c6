from collections.abc import Hashable

from cluster.replication.histogram import Histogram
from node.message.published_run import PublishedRun
from node.session.publishing.bundler import Bundler
from node.session.publishing.route_cache import CacheEntry, Indexes

def sort_runs(
    runs: list[PublishedRun],
    start: int,
    cached: dict[Hashable, CacheEntry],
    indexes: Indexes,
    bundler: Bundler,
    sizes: Histogram,
) -> tuple[int, int]: ...
def key_class(args: bytes, indexes: Indexes) -> tuple[Hashable, ...] | None: ...
