"""The newest audit records, until their streams have them, and the sections that they belong to."""

from collections import OrderedDict
from itertools import takewhile
from typing import Final, NamedTuple

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.audit.sections import OTHER_USERS, ByteQuotas, Owner, Section, streams_of
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import MetadataContext
from node.broker.metadata.stepping import each_in_steps

OUTBOXES_BYTES_MAX: Final = 16 << 20
"""Of all sections. They fill only while their shard is out of reach, and are shared like the trail itself."""
RESERVED_SECTIONS: Final = 64
"""Of each class and tier, for busy users. Otherwise one who comes late would flood the section of `OTHER_USERS`."""


class UnarchivedRecord(NamedTuple):
    """A record in JSON, and when it came into its outbox."""

    stream: int
    at_ms: int
    text: str


class AuditOutboxes:
    """Attributes:
    by_stream: the outboxes that are not empty, each by rising id. Do not change them.
    sizes: their bytes.
    sections: by their streams.
    """

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self.by_stream: dict[int, OrderedDict[int, UnarchivedRecord]] = {}
        self.sizes: dict[int, int] = {}
        self.sections: dict[int, Section] = {}
        self._section_row_uids: dict[int, int] = {}  # of the rows of the sections
        self._stream_by_owner_tier: dict[tuple[Owner, int], int] = {}  # by owner and tier
        self._byte_quotas = ByteQuotas(OUTBOXES_BYTES_MAX)

    def stream_for(self, meta: ApplyContext, owner: Owner, tier: int, *, is_busy: bool) -> int:
        """That of the owner's section, which is opened if there is room for it."""
        if (stream := self._stream_by_owner_tier.get((owner, tier))) is not None:
            return stream
        streams = streams_of(owner.user_class, tier)
        own = streams[1 : None if is_busy else -RESERVED_SECTIONS] if owner.user != OTHER_USERS else ()
        stream = next((each for each in own if each not in self.sections), streams[0])
        if stream not in self.sections:
            user = OTHER_USERS if stream == streams[0] else owner.user
            self.put_section(self._context.new_uid(meta), Section(stream, user, meta.ts))
        return stream

    def append(self, uid: int, row: UnarchivedRecord) -> None:
        self.put_record(uid, row)
        if row.stream in self.sections:
            owner, owed_bytes = self.sections[row.stream].owner, len(row.text)
            while owed_bytes > 0 and (stream := self._byte_quotas.stream_to_trim(owner)) is not None:
                oldest = self._drop_oldest(stream)
                self.note_displaced(stream, oldest.at_ms)
                owed_bytes -= len(oldest.text)

    def drop_archived(self, meta: ApplyContext, stream: int, last_id: int) -> Steps[None]:
        archived = takewhile(last_id.__ge__, self.by_stream.get(stream, ()))
        yield from each_in_steps(archived, lambda _: self._drop_oldest(stream))
        if stream in self.sections:
            self.put_section(self._section_row_uids[stream], self.sections[stream]._replace(used_ms=meta.ts))

    def note_displaced(self, stream: int, until_ms: int) -> None:
        if (section := self.sections.get(stream)) is not None and until_ms > section.displaced_ms:
            self.put_section(self._section_row_uids[stream], section._replace(displaced_ms=until_ms))

    def unused(self, before_ms: int) -> list[Section]:
        """The sections that have had no record since then."""
        return [
            section
            for stream, section in self.sections.items()
            if max(section.used_ms, section.displaced_ms) < before_ms and stream not in self.by_stream
        ]

    def drop_unused_sections(self, before_ms: int) -> None:
        for section in self.unused(before_ms):
            del self.sections[section.stream], self._stream_by_owner_tier[section.owner, section.tier]
            self._context.rows.drop(RowKind.AUDIT_SECTION, self._section_row_uids.pop(section.stream))

    def put_section(self, uid: int, section: Section) -> None:
        self.sections[section.stream], self._section_row_uids[section.stream] = section, uid
        self._stream_by_owner_tier[section.owner, section.tier] = section.stream
        self._context.rows.put(RowKind.AUDIT_SECTION, uid, section)

    def put_record(self, uid: int, row: UnarchivedRecord) -> None:
        self.by_stream.setdefault(row.stream, OrderedDict())[uid] = row
        self._count_bytes(row.stream, len(row.text))
        self._context.rows.put(RowKind.AUDIT_RECORD, uid, row)

    def _drop_oldest(self, stream: int) -> UnarchivedRecord:
        uid, row = self.by_stream[stream].popitem(last=False)
        self._count_bytes(stream, -len(row.text))
        if not self.by_stream[stream]:
            del self.by_stream[stream], self.sizes[stream]
        self._context.rows.drop(RowKind.AUDIT_RECORD, uid)
        return row

    def _count_bytes(self, stream: int, size_bytes: int) -> None:
        self.sizes[stream] = self.sizes.get(stream, 0) + size_bytes
        if stream in self.sections:
            self._byte_quotas.add(self.sections[stream], size_bytes)
