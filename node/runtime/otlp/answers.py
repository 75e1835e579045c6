"""Reads what a collector answers. No function raises: some backends and proxies answer with anything."""

from datetime import UTC, datetime
from email.utils import parsedate_to_datetime

from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet


def rejected_count(answer: bytes) -> int:
    """How many spans a partial success names as rejected. 0 for anything else."""
    try:
        return _protobuf_field(_protobuf_field(answer, 1, bytes), 1, int)
    except DecodeError:
        return 0


def retry_info_ms(status: bytes) -> int | None:
    """The delay of the `RetryInfo` among the details of a `google.rpc.Status`. None: it has none."""
    try:
        for detail in _fields(status, 3, bytes):
            if _protobuf_field(detail, 1, bytes).endswith(b"/google.rpc.RetryInfo"):
                delay = Duration.FromString(_protobuf_field(_protobuf_field(detail, 2, bytes), 1, bytes))
                return max(0, 1000 * delay.seconds + delay.nanos // 1_000_000)
    except DecodeError:
        pass
    return None


def retry_after_ms(retry_after: str, *, date: str) -> int:
    """The delay in HTTP's header, which has seconds or a time. `date` is the header with the collector's own time."""
    if retry_after.isdecimal():
        return 1000 * int(retry_after[:9])
    if (due := _parse_http_date(retry_after)) is None:
        return 0
    return max(0, round(1000 * (due - (_parse_http_date(date) or datetime.now(UTC))).total_seconds()))


def _parse_http_date(text: str) -> datetime | None:
    try:
        time = parsedate_to_datetime(text)
    except ValueError, OverflowError:
        return None
    return time if time.tzinfo else time.replace(tzinfo=UTC)


def _protobuf_field[Value: (bytes, int)](message: bytes, number: int, kind: type[Value]) -> Value:
    """As in protobuf, a missing field is empty or 0."""
    return next(iter(_fields(message, number, kind)), kind())


def _fields[Value: (bytes, int)](message: bytes, number: int, kind: type[Value]) -> list[Value]:
    fields = UnknownFieldSet(Empty.FromString(message))
    values = [fields[at].data for at in range(len(fields)) if fields[at].field_number == number]
    return [each for each in values if isinstance(each, kind)]
