"""`warren dump --from-backup`: the messages come out of a backup, and no node is asked."""

import argparse
import sys
from collections.abc import Mapping
from contextlib import closing
from typing import Any

from node.backup.catalog import Catalog
from node.backup.machines import require_loadable
from node.backup.parts import PartReader
from node.backup.selection import Selection
from node.backup.stored_queue import StoredQueue, find_queue
from node.cli.backup_keys import read_identities
from node.cli.backups import choose_manifest, explain_unreadable, open_target_with_notes
from node.cli.dumps.writer import DumpWriter
from node.cli.output import print_note, printable
from node.cli.progress_line import ProgressLine
from node.units import format_size


def dump_from_backup(options: argparse.Namespace, query: Mapping[str, Any], *, adds_delayed: bool) -> None:
    """`adds_delayed`: the delayed messages of a stream follow those that the query finds."""
    with DumpWriter(options.file, may_replace=options.force) as writer:
        identities = read_identities(options.identity)
        catalog = Catalog(open_target_with_notes(options.from_backup))
        manifest = choose_manifest(catalog, options.backup)
        require_loadable(manifest, identities)
        with explain_unreadable(catalog, manifest.id), ProgressLine() as line:
            progress = _Progress(line, writer)
            reader = PartReader(catalog.target, progress.show, identities)
            record = find_queue(reader, manifest, vhost=options.vhost or "/", name=options.queue)
            with closing(StoredQueue(reader, manifest, record, writer.directory)) as queue:
                selection = Selection(queue, record)
                queries = [query]
                if record.settings.is_stream and adds_delayed:
                    queries.append({**query, "state": "delayed"})
                for each in queries:
                    left = (options.count or sys.maxsize) - writer.count
                    with closing(selection.pages(each, left)) as pages:
                        for page in pages:
                            writer.write(page)
                            progress.show()
        print_note(f"read backup {manifest.id} of cluster {printable(manifest.cluster_name)}")
        writer.finish(unreadable=selection.unreadable)


class _Progress:
    """It shows the bytes too, because a filter may match nothing for a long time."""

    def __init__(self, line: ProgressLine, writer: DumpWriter) -> None:
        self._line = line
        self._writer = writer
        self._read_bytes = 0

    def show(self, more_bytes: int = 0) -> None:
        self._read_bytes += more_bytes
        self._line.update(
            f"{self._writer.count:,} dumped, {format_size(self._read_bytes)} of the backup read"
        )
