from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Lane(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LANE_UNSPECIFIED: _ClassVar[Lane]
    LANE_CONTROL: _ClassVar[Lane]
    LANE_BULK: _ClassVar[Lane]
    LANE_JOIN: _ClassVar[Lane]
LANE_UNSPECIFIED: Lane
LANE_CONTROL: Lane
LANE_BULK: Lane
LANE_JOIN: Lane

class QueryRequest(_message.Message):
    __slots__ = ("content",)
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    content: bytes
    def __init__(self, content: _Optional[bytes] = ...) -> None: ...

class QueryResponse(_message.Message):
    __slots__ = ("content",)
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    content: bytes
    def __init__(self, content: _Optional[bytes] = ...) -> None: ...

class Frame(_message.Message):
    __slots__ = ("hello", "envelope", "announcement", "data")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    ENVELOPE_FIELD_NUMBER: _ClassVar[int]
    ANNOUNCEMENT_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    hello: Hello
    envelope: Envelope
    announcement: Announcement
    data: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, hello: _Optional[_Union[Hello, _Mapping]] = ..., envelope: _Optional[_Union[Envelope, _Mapping]] = ..., announcement: _Optional[_Union[Announcement, _Mapping]] = ..., data: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Piece(_message.Message):
    __slots__ = ("item", "size")
    ITEM_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    item: int
    size: int
    def __init__(self, item: _Optional[int] = ..., size: _Optional[int] = ...) -> None: ...

class Announcement(_message.Message):
    __slots__ = ("envelope", "payloads")
    ENVELOPE_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    envelope: Envelope
    payloads: _containers.RepeatedCompositeFieldContainer[Piece]
    def __init__(self, envelope: _Optional[_Union[Envelope, _Mapping]] = ..., payloads: _Optional[_Iterable[_Union[Piece, _Mapping]]] = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ("cluster", "protocol", "node", "boot", "target", "lane", "mark", "cluster_id", "version", "revision", "roster", "address", "profile", "question")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    BOOT_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ROSTER_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PROFILE_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    protocol: int
    node: int
    boot: int
    target: int
    lane: Lane
    mark: int
    cluster_id: str
    version: int
    revision: int
    roster: bytes
    address: str
    profile: Profile
    question: bytes
    def __init__(self, cluster: _Optional[str] = ..., protocol: _Optional[int] = ..., node: _Optional[int] = ..., boot: _Optional[int] = ..., target: _Optional[int] = ..., lane: _Optional[_Union[Lane, str]] = ..., mark: _Optional[int] = ..., cluster_id: _Optional[str] = ..., version: _Optional[int] = ..., revision: _Optional[int] = ..., roster: _Optional[bytes] = ..., address: _Optional[str] = ..., profile: _Optional[_Union[Profile, _Mapping]] = ..., question: _Optional[bytes] = ...) -> None: ...

class Profile(_message.Message):
    __slots__ = ("name", "address", "host", "zone", "store")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    STORE_FIELD_NUMBER: _ClassVar[int]
    name: str
    address: str
    host: str
    zone: str
    store: str
    def __init__(self, name: _Optional[str] = ..., address: _Optional[str] = ..., host: _Optional[str] = ..., zone: _Optional[str] = ..., store: _Optional[str] = ...) -> None: ...

class HelloReply(_message.Message):
    __slots__ = ("node", "boot", "rejection", "remembered_mark", "remembered_boot", "store", "cluster_id", "bootstrap_stores", "version", "revision", "roster", "address", "admitted", "answer", "holds_upgrade")
    NODE_FIELD_NUMBER: _ClassVar[int]
    BOOT_FIELD_NUMBER: _ClassVar[int]
    REJECTION_FIELD_NUMBER: _ClassVar[int]
    REMEMBERED_MARK_FIELD_NUMBER: _ClassVar[int]
    REMEMBERED_BOOT_FIELD_NUMBER: _ClassVar[int]
    STORE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    BOOTSTRAP_STORES_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ROSTER_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ADMITTED_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    HOLDS_UPGRADE_FIELD_NUMBER: _ClassVar[int]
    node: int
    boot: int
    rejection: str
    remembered_mark: int
    remembered_boot: int
    store: str
    cluster_id: str
    bootstrap_stores: _containers.RepeatedScalarFieldContainer[str]
    version: int
    revision: int
    roster: bytes
    address: str
    admitted: int
    answer: bytes
    holds_upgrade: bool
    def __init__(self, node: _Optional[int] = ..., boot: _Optional[int] = ..., rejection: _Optional[str] = ..., remembered_mark: _Optional[int] = ..., remembered_boot: _Optional[int] = ..., store: _Optional[str] = ..., cluster_id: _Optional[str] = ..., bootstrap_stores: _Optional[_Iterable[str]] = ..., version: _Optional[int] = ..., revision: _Optional[int] = ..., roster: _Optional[bytes] = ..., address: _Optional[str] = ..., admitted: _Optional[int] = ..., answer: _Optional[bytes] = ..., holds_upgrade: _Optional[bool] = ...) -> None: ...

class Envelope(_message.Message):
    __slots__ = ("to_boot", "messages", "batches", "expects", "mark", "clock_ms", "peer_messages", "reports", "beats")
    TO_BOOT_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    EXPECTS_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    PEER_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    BEATS_FIELD_NUMBER: _ClassVar[int]
    to_boot: int
    messages: _containers.RepeatedCompositeFieldContainer[Rpc]
    batches: _containers.RepeatedCompositeFieldContainer[Batch]
    expects: _containers.RepeatedCompositeFieldContainer[Expect]
    mark: int
    clock_ms: int
    peer_messages: _containers.RepeatedCompositeFieldContainer[PeerMessage]
    reports: _containers.RepeatedCompositeFieldContainer[HealthReport]
    beats: _containers.RepeatedCompositeFieldContainer[Beat]
    def __init__(self, to_boot: _Optional[int] = ..., messages: _Optional[_Iterable[_Union[Rpc, _Mapping]]] = ..., batches: _Optional[_Iterable[_Union[Batch, _Mapping]]] = ..., expects: _Optional[_Iterable[_Union[Expect, _Mapping]]] = ..., mark: _Optional[int] = ..., clock_ms: _Optional[int] = ..., peer_messages: _Optional[_Iterable[_Union[PeerMessage, _Mapping]]] = ..., reports: _Optional[_Iterable[_Union[HealthReport, _Mapping]]] = ..., beats: _Optional[_Iterable[_Union[Beat, _Mapping]]] = ...) -> None: ...

class Beat(_message.Message):
    __slots__ = ("positions",)
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    positions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, positions: _Optional[_Iterable[int]] = ...) -> None: ...

class HealthReport(_message.Message):
    __slots__ = ("echo_ms", "contacts", "health", "shortages", "write_ms", "pause_ms", "index", "is_promise", "is_stopping")
    ECHO_MS_FIELD_NUMBER: _ClassVar[int]
    CONTACTS_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    SHORTAGES_FIELD_NUMBER: _ClassVar[int]
    WRITE_MS_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    IS_PROMISE_FIELD_NUMBER: _ClassVar[int]
    IS_STOPPING_FIELD_NUMBER: _ClassVar[int]
    echo_ms: int
    contacts: _containers.RepeatedScalarFieldContainer[int]
    health: int
    shortages: _containers.RepeatedCompositeFieldContainer[Shortage]
    write_ms: int
    pause_ms: int
    index: int
    is_promise: bool
    is_stopping: bool
    def __init__(self, echo_ms: _Optional[int] = ..., contacts: _Optional[_Iterable[int]] = ..., health: _Optional[int] = ..., shortages: _Optional[_Iterable[_Union[Shortage, _Mapping]]] = ..., write_ms: _Optional[int] = ..., pause_ms: _Optional[int] = ..., index: _Optional[int] = ..., is_promise: _Optional[bool] = ..., is_stopping: _Optional[bool] = ...) -> None: ...

class Invalidate(_message.Message):
    __slots__ = ("index", "unreached")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    index: int
    unreached: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, index: _Optional[int] = ..., unreached: _Optional[_Iterable[int]] = ...) -> None: ...

class InvalidateReply(_message.Message):
    __slots__ = ("index", "cleared")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    CLEARED_FIELD_NUMBER: _ClassVar[int]
    index: int
    cleared: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, index: _Optional[int] = ..., cleared: _Optional[_Iterable[int]] = ...) -> None: ...

class Shortage(_message.Message):
    __slots__ = ("node", "health")
    NODE_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    node: int
    health: int
    def __init__(self, node: _Optional[int] = ..., health: _Optional[int] = ...) -> None: ...

class PeerMessage(_message.Message):
    __slots__ = ("offer", "accept", "part", "part_reply", "checksum_report", "repair_request", "repair_reply", "resync_vote", "roster_proposal", "freeze", "relay_status", "relay_request", "relay_frame", "backup_request", "backup_reply", "invalidate", "invalidate_reply", "unread_report", "publish_limit", "colocated_bytes", "queue_holds", "records_request", "records_reply", "flows", "flow_subscription", "stored_bytes", "usage_report", "memory_report", "disk_report")
    OFFER_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    PART_REPLY_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_REPORT_FIELD_NUMBER: _ClassVar[int]
    REPAIR_REQUEST_FIELD_NUMBER: _ClassVar[int]
    REPAIR_REPLY_FIELD_NUMBER: _ClassVar[int]
    RESYNC_VOTE_FIELD_NUMBER: _ClassVar[int]
    ROSTER_PROPOSAL_FIELD_NUMBER: _ClassVar[int]
    FREEZE_FIELD_NUMBER: _ClassVar[int]
    RELAY_STATUS_FIELD_NUMBER: _ClassVar[int]
    RELAY_REQUEST_FIELD_NUMBER: _ClassVar[int]
    RELAY_FRAME_FIELD_NUMBER: _ClassVar[int]
    BACKUP_REQUEST_FIELD_NUMBER: _ClassVar[int]
    BACKUP_REPLY_FIELD_NUMBER: _ClassVar[int]
    INVALIDATE_FIELD_NUMBER: _ClassVar[int]
    INVALIDATE_REPLY_FIELD_NUMBER: _ClassVar[int]
    UNREAD_REPORT_FIELD_NUMBER: _ClassVar[int]
    PUBLISH_LIMIT_FIELD_NUMBER: _ClassVar[int]
    COLOCATED_BYTES_FIELD_NUMBER: _ClassVar[int]
    QUEUE_HOLDS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_REQUEST_FIELD_NUMBER: _ClassVar[int]
    RECORDS_REPLY_FIELD_NUMBER: _ClassVar[int]
    FLOWS_FIELD_NUMBER: _ClassVar[int]
    FLOW_SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    STORED_BYTES_FIELD_NUMBER: _ClassVar[int]
    USAGE_REPORT_FIELD_NUMBER: _ClassVar[int]
    MEMORY_REPORT_FIELD_NUMBER: _ClassVar[int]
    DISK_REPORT_FIELD_NUMBER: _ClassVar[int]
    offer: SnapshotOffer
    accept: SnapshotAccept
    part: SnapshotPart
    part_reply: SnapshotPartReply
    checksum_report: ChecksumReport
    repair_request: RepairRequest
    repair_reply: RepairReply
    resync_vote: ResyncVote
    roster_proposal: RosterProposal
    freeze: Freeze
    relay_status: RelayStatus
    relay_request: RelayRequest
    relay_frame: RelayFrame
    backup_request: BackupRequest
    backup_reply: BackupReply
    invalidate: Invalidate
    invalidate_reply: InvalidateReply
    unread_report: UnreadReport
    publish_limit: PublishLimit
    colocated_bytes: ColocatedBytes
    queue_holds: QueueHolds
    records_request: RecordsRequest
    records_reply: RecordsReply
    flows: Flows
    flow_subscription: FlowSubscription
    stored_bytes: StoredBytes
    usage_report: UsageReport
    memory_report: MemoryReport
    disk_report: DiskReport
    def __init__(self, offer: _Optional[_Union[SnapshotOffer, _Mapping]] = ..., accept: _Optional[_Union[SnapshotAccept, _Mapping]] = ..., part: _Optional[_Union[SnapshotPart, _Mapping]] = ..., part_reply: _Optional[_Union[SnapshotPartReply, _Mapping]] = ..., checksum_report: _Optional[_Union[ChecksumReport, _Mapping]] = ..., repair_request: _Optional[_Union[RepairRequest, _Mapping]] = ..., repair_reply: _Optional[_Union[RepairReply, _Mapping]] = ..., resync_vote: _Optional[_Union[ResyncVote, _Mapping]] = ..., roster_proposal: _Optional[_Union[RosterProposal, _Mapping]] = ..., freeze: _Optional[_Union[Freeze, _Mapping]] = ..., relay_status: _Optional[_Union[RelayStatus, _Mapping]] = ..., relay_request: _Optional[_Union[RelayRequest, _Mapping]] = ..., relay_frame: _Optional[_Union[RelayFrame, _Mapping]] = ..., backup_request: _Optional[_Union[BackupRequest, _Mapping]] = ..., backup_reply: _Optional[_Union[BackupReply, _Mapping]] = ..., invalidate: _Optional[_Union[Invalidate, _Mapping]] = ..., invalidate_reply: _Optional[_Union[InvalidateReply, _Mapping]] = ..., unread_report: _Optional[_Union[UnreadReport, _Mapping]] = ..., publish_limit: _Optional[_Union[PublishLimit, _Mapping]] = ..., colocated_bytes: _Optional[_Union[ColocatedBytes, _Mapping]] = ..., queue_holds: _Optional[_Union[QueueHolds, _Mapping]] = ..., records_request: _Optional[_Union[RecordsRequest, _Mapping]] = ..., records_reply: _Optional[_Union[RecordsReply, _Mapping]] = ..., flows: _Optional[_Union[Flows, _Mapping]] = ..., flow_subscription: _Optional[_Union[FlowSubscription, _Mapping]] = ..., stored_bytes: _Optional[_Union[StoredBytes, _Mapping]] = ..., usage_report: _Optional[_Union[UsageReport, _Mapping]] = ..., memory_report: _Optional[_Union[MemoryReport, _Mapping]] = ..., disk_report: _Optional[_Union[DiskReport, _Mapping]] = ...) -> None: ...

class RelayStatus(_message.Message):
    __slots__ = ("group", "meta", "revision", "epoch", "sent")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SENT_FIELD_NUMBER: _ClassVar[int]
    group: int
    meta: SnapshotMeta
    revision: int
    epoch: int
    sent: int
    def __init__(self, group: _Optional[int] = ..., meta: _Optional[_Union[SnapshotMeta, _Mapping]] = ..., revision: _Optional[int] = ..., epoch: _Optional[int] = ..., sent: _Optional[int] = ...) -> None: ...

class RelayRequest(_message.Message):
    __slots__ = ("group", "epoch", "cursor")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    group: int
    epoch: int
    cursor: int
    def __init__(self, group: _Optional[int] = ..., epoch: _Optional[int] = ..., cursor: _Optional[int] = ...) -> None: ...

class RelayFrame(_message.Message):
    __slots__ = ("group", "epoch", "after", "upto", "seq", "is_over")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    UPTO_FIELD_NUMBER: _ClassVar[int]
    SEQ_FIELD_NUMBER: _ClassVar[int]
    IS_OVER_FIELD_NUMBER: _ClassVar[int]
    group: int
    epoch: int
    after: int
    upto: int
    seq: int
    is_over: bool
    def __init__(self, group: _Optional[int] = ..., epoch: _Optional[int] = ..., after: _Optional[int] = ..., upto: _Optional[int] = ..., seq: _Optional[int] = ..., is_over: _Optional[bool] = ...) -> None: ...

class RecordsRequest(_message.Message):
    __slots__ = ("group", "spans")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    SPANS_FIELD_NUMBER: _ClassVar[int]
    group: int
    spans: _containers.RepeatedCompositeFieldContainer[Numbers]
    def __init__(self, group: _Optional[int] = ..., spans: _Optional[_Iterable[_Union[Numbers, _Mapping]]] = ...) -> None: ...

class RecordsReply(_message.Message):
    __slots__ = ("group", "repairing")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    REPAIRING_FIELD_NUMBER: _ClassVar[int]
    group: int
    repairing: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, group: _Optional[int] = ..., repairing: _Optional[_Iterable[int]] = ...) -> None: ...

class Flows(_message.Message):
    __slots__ = ("group", "flows")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    FLOWS_FIELD_NUMBER: _ClassVar[int]
    group: int
    flows: _containers.RepeatedCompositeFieldContainer[Numbers]
    def __init__(self, group: _Optional[int] = ..., flows: _Optional[_Iterable[_Union[Numbers, _Mapping]]] = ...) -> None: ...

class FlowSubscription(_message.Message):
    __slots__ = ("group", "uids")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    UIDS_FIELD_NUMBER: _ClassVar[int]
    group: int
    uids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, group: _Optional[int] = ..., uids: _Optional[_Iterable[int]] = ...) -> None: ...

class UnreadReport(_message.Message):
    __slots__ = ("counts",)
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    counts: _containers.RepeatedCompositeFieldContainer[Numbers]
    def __init__(self, counts: _Optional[_Iterable[_Union[Numbers, _Mapping]]] = ...) -> None: ...

class PublishLimit(_message.Message):
    __slots__ = ("group", "uid", "bytes_per_s")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    group: int
    uid: int
    bytes_per_s: int
    def __init__(self, group: _Optional[int] = ..., uid: _Optional[int] = ..., bytes_per_s: _Optional[int] = ...) -> None: ...

class QueueHolds(_message.Message):
    __slots__ = ("leader", "receiver", "uids")
    LEADER_FIELD_NUMBER: _ClassVar[int]
    RECEIVER_FIELD_NUMBER: _ClassVar[int]
    UIDS_FIELD_NUMBER: _ClassVar[int]
    leader: int
    receiver: int
    uids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, leader: _Optional[int] = ..., receiver: _Optional[int] = ..., uids: _Optional[_Iterable[int]] = ...) -> None: ...

class ColocatedBytes(_message.Message):
    __slots__ = ("group", "counts")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    group: int
    counts: _containers.RepeatedCompositeFieldContainer[Numbers]
    def __init__(self, group: _Optional[int] = ..., counts: _Optional[_Iterable[_Union[Numbers, _Mapping]]] = ...) -> None: ...

class StoredBytes(_message.Message):
    __slots__ = ("group", "by_vhost")
    class ByVhostEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    GROUP_FIELD_NUMBER: _ClassVar[int]
    BY_VHOST_FIELD_NUMBER: _ClassVar[int]
    group: int
    by_vhost: _containers.ScalarMap[str, int]
    def __init__(self, group: _Optional[int] = ..., by_vhost: _Optional[_Mapping[str, int]] = ...) -> None: ...

class UsageReport(_message.Message):
    __slots__ = ("free_bytes", "shards", "backlog_bytes", "largest_backlog_bytes")
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    LARGEST_BACKLOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    free_bytes: int
    shards: _containers.RepeatedCompositeFieldContainer[Numbers]
    backlog_bytes: int
    largest_backlog_bytes: int
    def __init__(self, free_bytes: _Optional[int] = ..., shards: _Optional[_Iterable[_Union[Numbers, _Mapping]]] = ..., backlog_bytes: _Optional[int] = ..., largest_backlog_bytes: _Optional[int] = ...) -> None: ...

class DiskReport(_message.Message):
    __slots__ = ("stored_bytes", "capacity_bytes", "headroom_bytes", "shards")
    STORED_BYTES_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    HEADROOM_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    stored_bytes: int
    capacity_bytes: int
    headroom_bytes: int
    shards: _containers.RepeatedCompositeFieldContainer[Numbers]
    def __init__(self, stored_bytes: _Optional[int] = ..., capacity_bytes: _Optional[int] = ..., headroom_bytes: _Optional[int] = ..., shards: _Optional[_Iterable[_Union[Numbers, _Mapping]]] = ...) -> None: ...

class MemoryReport(_message.Message):
    __slots__ = ("free_bytes", "reserve_bytes")
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    RESERVE_BYTES_FIELD_NUMBER: _ClassVar[int]
    free_bytes: int
    reserve_bytes: int
    def __init__(self, free_bytes: _Optional[int] = ..., reserve_bytes: _Optional[int] = ...) -> None: ...

class Numbers(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, values: _Optional[_Iterable[int]] = ...) -> None: ...

class Freeze(_message.Message):
    __slots__ = ("duration_ms",)
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    duration_ms: int
    def __init__(self, duration_ms: _Optional[int] = ...) -> None: ...

class BackupRequest(_message.Message):
    __slots__ = ("pin_set", "seq", "step", "groups", "indexes", "time_ms")
    PIN_SET_FIELD_NUMBER: _ClassVar[int]
    SEQ_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    pin_set: int
    seq: int
    step: int
    groups: _containers.RepeatedScalarFieldContainer[int]
    indexes: _containers.RepeatedScalarFieldContainer[int]
    time_ms: int
    def __init__(self, pin_set: _Optional[int] = ..., seq: _Optional[int] = ..., step: _Optional[int] = ..., groups: _Optional[_Iterable[int]] = ..., indexes: _Optional[_Iterable[int]] = ..., time_ms: _Optional[int] = ...) -> None: ...

class BackupReply(_message.Message):
    __slots__ = ("pin_set", "seq")
    PIN_SET_FIELD_NUMBER: _ClassVar[int]
    SEQ_FIELD_NUMBER: _ClassVar[int]
    pin_set: int
    seq: int
    def __init__(self, pin_set: _Optional[int] = ..., seq: _Optional[int] = ...) -> None: ...

class RosterProposal(_message.Message):
    __slots__ = ("roster",)
    ROSTER_FIELD_NUMBER: _ClassVar[int]
    roster: bytes
    def __init__(self, roster: _Optional[bytes] = ...) -> None: ...

class ResyncVote(_message.Message):
    __slots__ = ("is_consent",)
    IS_CONSENT_FIELD_NUMBER: _ClassVar[int]
    is_consent: bool
    def __init__(self, is_consent: _Optional[bool] = ...) -> None: ...

class RepairRequest(_message.Message):
    __slots__ = ("group", "index")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    group: int
    index: int
    def __init__(self, group: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...

class RepairReply(_message.Message):
    __slots__ = ("group", "index", "entries", "is_applied", "checkpoint")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    IS_APPLIED_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    group: int
    index: int
    entries: _containers.RepeatedCompositeFieldContainer[Entry]
    is_applied: bool
    checkpoint: SnapshotMeta
    def __init__(self, group: _Optional[int] = ..., index: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[Entry, _Mapping]]] = ..., is_applied: _Optional[bool] = ..., checkpoint: _Optional[_Union[SnapshotMeta, _Mapping]] = ...) -> None: ...

class Rpc(_message.Message):
    __slots__ = ("group", "term", "append_entries", "append_reply", "heartbeat", "heartbeat_reply", "request_vote", "vote_reply", "timeout_now", "read_index", "read_index_reply", "install_snapshot")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    APPEND_ENTRIES_FIELD_NUMBER: _ClassVar[int]
    APPEND_REPLY_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_REPLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_VOTE_FIELD_NUMBER: _ClassVar[int]
    VOTE_REPLY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_NOW_FIELD_NUMBER: _ClassVar[int]
    READ_INDEX_FIELD_NUMBER: _ClassVar[int]
    READ_INDEX_REPLY_FIELD_NUMBER: _ClassVar[int]
    INSTALL_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    group: int
    term: int
    append_entries: AppendEntries
    append_reply: AppendReply
    heartbeat: Heartbeat
    heartbeat_reply: HeartbeatReply
    request_vote: RequestVote
    vote_reply: VoteReply
    timeout_now: TimeoutNow
    read_index: ReadIndex
    read_index_reply: ReadIndexReply
    install_snapshot: InstallSnapshot
    def __init__(self, group: _Optional[int] = ..., term: _Optional[int] = ..., append_entries: _Optional[_Union[AppendEntries, _Mapping]] = ..., append_reply: _Optional[_Union[AppendReply, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., heartbeat_reply: _Optional[_Union[HeartbeatReply, _Mapping]] = ..., request_vote: _Optional[_Union[RequestVote, _Mapping]] = ..., vote_reply: _Optional[_Union[VoteReply, _Mapping]] = ..., timeout_now: _Optional[_Union[TimeoutNow, _Mapping]] = ..., read_index: _Optional[_Union[ReadIndex, _Mapping]] = ..., read_index_reply: _Optional[_Union[ReadIndexReply, _Mapping]] = ..., install_snapshot: _Optional[_Union[InstallSnapshot, _Mapping]] = ...) -> None: ...

class Entry(_message.Message):
    __slots__ = ("index", "term", "kind", "ts")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TS_FIELD_NUMBER: _ClassVar[int]
    index: int
    term: int
    kind: int
    ts: int
    def __init__(self, index: _Optional[int] = ..., term: _Optional[int] = ..., kind: _Optional[int] = ..., ts: _Optional[int] = ...) -> None: ...

class AppendEntries(_message.Message):
    __slots__ = ("prev_log_index", "prev_log_term", "leader_commit", "entries", "quiet", "commit_offer")
    PREV_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    PREV_LOG_TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_COMMIT_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    QUIET_FIELD_NUMBER: _ClassVar[int]
    COMMIT_OFFER_FIELD_NUMBER: _ClassVar[int]
    prev_log_index: int
    prev_log_term: int
    leader_commit: int
    entries: _containers.RepeatedCompositeFieldContainer[Entry]
    quiet: bool
    commit_offer: int
    def __init__(self, prev_log_index: _Optional[int] = ..., prev_log_term: _Optional[int] = ..., leader_commit: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[Entry, _Mapping]]] = ..., quiet: _Optional[bool] = ..., commit_offer: _Optional[int] = ...) -> None: ...

class AppendReply(_message.Message):
    __slots__ = ("index", "rejected", "hint_index", "hint_term", "lazy", "recovering")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    HINT_INDEX_FIELD_NUMBER: _ClassVar[int]
    HINT_TERM_FIELD_NUMBER: _ClassVar[int]
    LAZY_FIELD_NUMBER: _ClassVar[int]
    RECOVERING_FIELD_NUMBER: _ClassVar[int]
    index: int
    rejected: bool
    hint_index: int
    hint_term: int
    lazy: bool
    recovering: bool
    def __init__(self, index: _Optional[int] = ..., rejected: _Optional[bool] = ..., hint_index: _Optional[int] = ..., hint_term: _Optional[int] = ..., lazy: _Optional[bool] = ..., recovering: _Optional[bool] = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ("leader_commit", "token")
    LEADER_COMMIT_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    leader_commit: int
    token: int
    def __init__(self, leader_commit: _Optional[int] = ..., token: _Optional[int] = ...) -> None: ...

class HeartbeatReply(_message.Message):
    __slots__ = ("token",)
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    token: int
    def __init__(self, token: _Optional[int] = ...) -> None: ...

class RequestVote(_message.Message):
    __slots__ = ("last_log_index", "last_log_term", "pre", "transfer", "commit", "commit_term")
    LAST_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_LOG_TERM_FIELD_NUMBER: _ClassVar[int]
    PRE_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    COMMIT_TERM_FIELD_NUMBER: _ClassVar[int]
    last_log_index: int
    last_log_term: int
    pre: bool
    transfer: bool
    commit: int
    commit_term: int
    def __init__(self, last_log_index: _Optional[int] = ..., last_log_term: _Optional[int] = ..., pre: _Optional[bool] = ..., transfer: _Optional[bool] = ..., commit: _Optional[int] = ..., commit_term: _Optional[int] = ...) -> None: ...

class VoteReply(_message.Message):
    __slots__ = ("granted", "pre", "commit", "commit_term")
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    PRE_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    COMMIT_TERM_FIELD_NUMBER: _ClassVar[int]
    granted: bool
    pre: bool
    commit: int
    commit_term: int
    def __init__(self, granted: _Optional[bool] = ..., pre: _Optional[bool] = ..., commit: _Optional[int] = ..., commit_term: _Optional[int] = ...) -> None: ...

class TimeoutNow(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReadIndex(_message.Message):
    __slots__ = ("token", "confirms")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    CONFIRMS_FIELD_NUMBER: _ClassVar[int]
    token: int
    confirms: bool
    def __init__(self, token: _Optional[int] = ..., confirms: _Optional[bool] = ...) -> None: ...

class ReadIndexReply(_message.Message):
    __slots__ = ("token", "index")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    token: int
    index: int
    def __init__(self, token: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...

class InstallSnapshot(_message.Message):
    __slots__ = ("meta",)
    META_FIELD_NUMBER: _ClassVar[int]
    meta: SnapshotMeta
    def __init__(self, meta: _Optional[_Union[SnapshotMeta, _Mapping]] = ...) -> None: ...

class Configuration(_message.Message):
    __slots__ = ("voters", "learners", "outgoing", "learners_next", "auto_leave")
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    OUTGOING_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_NEXT_FIELD_NUMBER: _ClassVar[int]
    AUTO_LEAVE_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedScalarFieldContainer[int]
    learners: _containers.RepeatedScalarFieldContainer[int]
    outgoing: _containers.RepeatedScalarFieldContainer[int]
    learners_next: _containers.RepeatedScalarFieldContainer[int]
    auto_leave: bool
    def __init__(self, voters: _Optional[_Iterable[int]] = ..., learners: _Optional[_Iterable[int]] = ..., outgoing: _Optional[_Iterable[int]] = ..., learners_next: _Optional[_Iterable[int]] = ..., auto_leave: _Optional[bool] = ...) -> None: ...

class SnapshotMeta(_message.Message):
    __slots__ = ("index", "term", "ts", "configuration", "machine_version")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    TS_FIELD_NUMBER: _ClassVar[int]
    CONFIGURATION_FIELD_NUMBER: _ClassVar[int]
    MACHINE_VERSION_FIELD_NUMBER: _ClassVar[int]
    index: int
    term: int
    ts: int
    configuration: Configuration
    machine_version: int
    def __init__(self, index: _Optional[int] = ..., term: _Optional[int] = ..., ts: _Optional[int] = ..., configuration: _Optional[_Union[Configuration, _Mapping]] = ..., machine_version: _Optional[int] = ...) -> None: ...

class Batch(_message.Message):
    __slots__ = ("group", "pending_from", "is_background")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PENDING_FROM_FIELD_NUMBER: _ClassVar[int]
    IS_BACKGROUND_FIELD_NUMBER: _ClassVar[int]
    group: int
    pending_from: int
    is_background: bool
    def __init__(self, group: _Optional[int] = ..., pending_from: _Optional[int] = ..., is_background: _Optional[bool] = ...) -> None: ...

class Expect(_message.Message):
    __slots__ = ("group", "term", "epoch", "seq", "replies", "origin")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQ_FIELD_NUMBER: _ClassVar[int]
    REPLIES_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    group: int
    term: int
    epoch: int
    seq: int
    replies: _containers.RepeatedCompositeFieldContainer[BatchReply]
    origin: int
    def __init__(self, group: _Optional[int] = ..., term: _Optional[int] = ..., epoch: _Optional[int] = ..., seq: _Optional[int] = ..., replies: _Optional[_Iterable[_Union[BatchReply, _Mapping]]] = ..., origin: _Optional[int] = ...) -> None: ...

class BatchReply(_message.Message):
    __slots__ = ("seq", "content")
    SEQ_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    seq: int
    content: bytes
    def __init__(self, seq: _Optional[int] = ..., content: _Optional[bytes] = ...) -> None: ...

class SnapshotOffer(_message.Message):
    __slots__ = ("group", "term", "meta", "transfer")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    group: int
    term: int
    meta: SnapshotMeta
    transfer: int
    def __init__(self, group: _Optional[int] = ..., term: _Optional[int] = ..., meta: _Optional[_Union[SnapshotMeta, _Mapping]] = ..., transfer: _Optional[int] = ...) -> None: ...

class SnapshotAccept(_message.Message):
    __slots__ = ("group", "term", "index", "applied")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    group: int
    term: int
    index: int
    applied: int
    def __init__(self, group: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., applied: _Optional[int] = ...) -> None: ...

class SnapshotPart(_message.Message):
    __slots__ = ("group", "term", "index", "number", "entries", "rows", "last", "transfer")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    group: int
    term: int
    index: int
    number: int
    entries: _containers.RepeatedCompositeFieldContainer[Entry]
    rows: _containers.RepeatedCompositeFieldContainer[Row]
    last: bool
    transfer: int
    def __init__(self, group: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., number: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[Entry, _Mapping]]] = ..., rows: _Optional[_Iterable[_Union[Row, _Mapping]]] = ..., last: _Optional[bool] = ..., transfer: _Optional[int] = ...) -> None: ...

class ChecksumReport(_message.Message):
    __slots__ = ("group", "index", "start", "size", "following", "rolling_hash", "state")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    FOLLOWING_FIELD_NUMBER: _ClassVar[int]
    ROLLING_HASH_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    group: int
    index: int
    start: int
    size: int
    following: int
    rolling_hash: int
    state: bytes
    def __init__(self, group: _Optional[int] = ..., index: _Optional[int] = ..., start: _Optional[int] = ..., size: _Optional[int] = ..., following: _Optional[int] = ..., rolling_hash: _Optional[int] = ..., state: _Optional[bytes] = ...) -> None: ...

class Row(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ...) -> None: ...

class SnapshotPartReply(_message.Message):
    __slots__ = ("group", "term", "index", "number", "ok", "transfer")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    OK_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_FIELD_NUMBER: _ClassVar[int]
    group: int
    term: int
    index: int
    number: int
    ok: bool
    transfer: int
    def __init__(self, group: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., number: _Optional[int] = ..., ok: _Optional[bool] = ..., transfer: _Optional[int] = ...) -> None: ...
