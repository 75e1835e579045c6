"""The requests for the objects below a prefix, each repeated through an outage.

A part is far below the 5 GiB that Amazon, GCS and R2 take in one request, so there are no multipart uploads.
"""

import base64
import contextlib
import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

from node.backup.errors import ArchivedFile, BackupError, ObjectLocked
from node.backup.targets.retries import Retries, TransientFailure
from node.backup.targets.s3_client import ENDPOINT_HINT, status_of, translate_errors
from node.backup.targets.target import StoredFile

CHUNK_BYTES = 64 << 10
_ARCHIVE_CLASSES = {"GLACIER", "DEEP_ARCHIVE"}
_ONLINE_CLASSES = {"", "STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "GLACIER_IR"}
"""Any other class may hide an archive: INTELLIGENT_TIERING does, and other stores have names of their own."""


class ListedObject(NamedTuple):
    name: str
    stored: StoredFile
    modified: datetime


@dataclass(frozen=True, slots=True)
class Objects:
    """Every method raises BackupError.

    Args:
        prefix: empty, or ends with a slash.
        before_change: called before each attempt to write or delete.
    """

    client: Any
    bucket: str
    prefix: str
    retries: Retries
    before_change: Callable[[], None] = lambda: None

    def __str__(self) -> str:
        return f"s3://{self.bucket}/{self.prefix}".rstrip("/")

    def list(self, folder: str) -> Iterator[ListedObject]:
        """A page may be empty and still not be the last one."""
        position: dict[str, str] = {}
        while True:
            page = self.retries.run(partial(self._list_page, folder, position))
            for item in page.get("Contents", ()):
                yield ListedObject(item["Key"].removeprefix(self.prefix), _stored(item), item["LastModified"])
            if not page.get("IsTruncated"):
                return
            token = page.get("NextContinuationToken")
            if not token or token == position.get("ContinuationToken"):
                raise BackupError(f"{self}: the store lists only some objects: it must support ListObjectsV2")
            position = {"ContinuationToken": token}

    def _list_page(self, folder: str, position: dict[str, str]) -> Any:
        with translate_errors(str(self)):
            page = self.client.list_objects_v2(Bucket=self.bucket, Prefix=self.prefix + folder, **position)
        if not page.keys() & {"IsTruncated", "Contents", "Name", "KeyCount"}:
            raise BackupError(f"{self}: {ENDPOINT_HINT}")
        return page

    def read(self, name: str) -> bytes | None:
        download = _Download(partial(self.client.get_object, Bucket=self.bucket, Key=self.prefix + name))
        return self.retries.run(partial(self._download, name, download))

    def _download(self, name: str, download: _Download) -> bytes | None:
        try:
            with translate_errors(f"{self}/{name}"):
                try:
                    return download.resume()
                except self.client.exceptions.NoSuchKey:
                    return None
        except TransientFailure as error:
            error.has_advanced = download.has_advanced()
            raise

    def probe_archived(self, name: str) -> bool:
        """Ask for the first byte. Unlike a HEAD, that is an access, so Intelligent-Tiering keeps the object online."""
        try:
            return self.retries.run(partial(self._is_retrieved_copy, name))
        except ArchivedFile:
            return True

    def _is_retrieved_copy(self, name: str) -> bool:
        with translate_errors(f"{self}/{name}"):
            reply = self.client.get_object(Bucket=self.bucket, Key=self.prefix + name, Range="bytes=0-0")
            reply["Body"].close()
        return "expiry-date" in reply.get("Restore", "")

    def write(self, name: str, data: bytes) -> StoredFile:
        try:
            return self.retries.run(partial(self._put, name, data))
        except ObjectLocked:
            # An attempt whose answer was lost may have succeeded, and this bucket lets nothing be overwritten.
            if self.read(name) != data:
                raise
            return StoredFile(len(data), next((each.stored.etag for each in self.list(name)), ""))

    def _put(self, name: str, data: bytes) -> StoredFile:
        self.before_change()
        # Object Lock demands a checksum, and this is the one that all stores know.
        md5 = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()
        with translate_errors(f"{self}/{name}"):
            reply = self.client.put_object(
                Bucket=self.bucket, Key=self.prefix + name, Body=data, ContentMD5=md5
            )
        return StoredFile(len(data), _etag(reply))

    def delete(self, name: str) -> None:
        self.retries.run(partial(self._delete, name))

    def _delete(self, name: str) -> None:
        self.before_change()
        # Amazon answers 204 for an object that is gone, and GCS 404.
        with translate_errors(f"{self}/{name}"), contextlib.suppress(self.client.exceptions.NoSuchKey):
            self.client.delete_object(Bucket=self.bucket, Key=self.prefix + name)


class _Download:
    """One object, in as many requests as it takes. It never joins bytes of two versions.

    The ETag names the version, because a request with a version id needs one more right.
    """

    def __init__(self, get: Callable[..., Any]) -> None:
        self._get = get
        self._data = bytearray()
        self._etag = ""
        self._received_bytes_peak = 0

    def resume(self) -> bytes:
        reply = self._request_remainder()
        if reply is None:
            self._data.clear()
            reply = self._get()
        self._etag = reply.get("ETag", "")
        with contextlib.closing(reply["Body"]) as body:
            for chunk in body.iter_chunks(CHUNK_BYTES):
                self._data += chunk
        return bytes(self._data)

    def _request_remainder(self) -> Any:
        """None if the download must begin anew."""
        if not self._data or not self._etag or self._etag.startswith("W/"):
            return None
        try:
            reply = self._get(Range=f"bytes={len(self._data)}-", IfMatch=self._etag)
        except Exception as error:
            if status_of(error) in (412, 416, 501):  # another version; nothing is left; no ranges
                return None
            raise
        is_rest = reply.get("ContentRange", "").startswith(f"bytes {len(self._data)}-")
        if is_rest and reply.get("ETag") == self._etag:
            return reply
        reply["Body"].close()
        return None

    def has_advanced(self) -> bool:
        """Whether it has come further than at any earlier call."""
        before, self._received_bytes_peak = (
            self._received_bytes_peak,
            max(self._received_bytes_peak, len(self._data)),
        )
        return self._received_bytes_peak > before


def _stored(item: Any) -> StoredFile:
    storage_class = item.get("StorageClass") or ""
    if storage_class in _ARCHIVE_CLASSES:
        return StoredFile(item["Size"], _etag(item), archive=storage_class)
    return StoredFile(item["Size"], _etag(item), may_be_archived=storage_class not in _ONLINE_CLASSES)


def _etag(described: Any) -> str:
    return str(described.get("ETag", "")).strip('"')
