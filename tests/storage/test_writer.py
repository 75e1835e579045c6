"""The writer tells who waits for room when its disk has caught up."""

import asyncio
from contextlib import closing
from pathlib import Path

from cluster.interfaces import GroupWrite
from cluster.types import Configuration, Entry
from node.storage.environment import Environment
from node.storage.log_store import LmdbStore
from node.storage.writer import Writer


def test_watcher_is_called_once_when_a_turn_is_written(tmp_path: Path) -> None:
    unwritten: list[int] = []

    async def write_two_turns(store: LmdbStore) -> None:
        durable: asyncio.Queue[object] = asyncio.Queue()
        with closing(
            Writer(
                store,
                asyncio.get_running_loop(),
                lambda number, _: durable.put_nowait(number),
                durable.put_nowait,
            )
        ) as writer:
            writer.watch(lambda: unwritten.append(writer.unwritten_bytes))
            for number in (1, 2):
                writes = [GroupWrite(1, entries=[Entry(number, 1, 1, number, b"data")])]
                store.note(writes)
                writer.submit(number, writes)
                assert await durable.get() == number

    with closing(
        Environment(str(tmp_path), cluster="c", node="n1", sync=False, map_bytes=1 << 24)
    ) as environment:
        store = LmdbStore(environment)
        store.form(1, Configuration((1,)))
        asyncio.run(write_two_turns(store))
    assert unwritten == [0]
