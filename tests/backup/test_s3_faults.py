"""Backups outlast the outages of a store, fail at once on its refusals, and keep to its retention policy."""

import os
import socket
from collections.abc import Callable

import pytest

from cluster.backup.manager import STALLED_MS_MAX
from node.backup.catalog import Catalog
from node.backup.errors import BackupError
from node.backup.targets import retries, s3_lease
from node.backup.targets.address import open_target
from node.backup.targets.s3_objects import CHUNK_BYTES
from node.backup.targets.target import Target
from tests.backup.fake_cluster import FakeCluster, Notes, stored_entries
from tests.backup.flaky_store import Answer, FlakyStore, Request, error
from tests.forward_proxy import forward_proxy
from tests.sweeps import sweep

ADDRESS = "s3://bucket/shop"
FOR_EVER = 10**6
UNAVAILABLE = error(503, "SlowDown")
DATA = os.urandom(5 * CHUNK_BYTES)


class Clock:
    """In place of the module `time`: a sleep takes none."""

    now_s = 0.0

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, duration_s: float) -> None:
        self.now_s += duration_s


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    for module in (retries, s3_lease):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(s3_lease, "RENEW_S", 3600)  # no thread adds requests
    return clock


@pytest.fixture
def target(store: FlakyStore) -> Target:
    return open_target(ADDRESS)


@pytest.fixture
def cluster() -> FakeCluster:
    cluster = FakeCluster()
    cluster.publish(10)
    return cluster


def begin_outage(store: FlakyStore, clock: Clock, *, at: str, duration_s: float) -> None:
    """It begins with the first write of a key that contains `at`."""
    ends_s: list[float] = []

    def is_down(request: Request) -> bool:
        if not ends_s and request.method == "PUT" and at in request.key:
            ends_s.append(clock.now_s + duration_s)
        return bool(ends_s) and clock.now_s < ends_s[0]

    store.fail(FOR_EVER, is_down, UNAVAILABLE)


def cut(at: int) -> Callable[[Request, Callable[[], Answer]], Answer]:
    return lambda _, serve: serve()._replace(cut_at=at)


def test_a_node_waits_for_its_client_longer_than_that_for_the_store() -> None:
    assert STALLED_MS_MAX / 1000 > retries.OUTAGE_S_MAX + 2 * s3_lease.LEASE_S


@pytest.mark.parametrize("at", sweep(["locks/", "-entries-", "manifests/"], sample=["-entries-"]))
def test_a_backup_goes_on_after_minutes(
    store: FlakyStore, cluster: FakeCluster, clock: Clock, at: str
) -> None:
    notes = Notes()
    target = open_target(ADDRESS, notes.note)
    begin_outage(store, clock, at=at, duration_s=300)
    manifest = cluster.backup(target)
    assert stored_entries(target, manifest) == cluster.entries()
    assert [each.method for each in store.requests if "-rows-" in each.key] == ["PUT"]
    assert len(store.requests) < 100
    assert "SlowDown for PutObject: no; trying again (waited 0 of at most 600 s)" in notes[0]
    assert 15 < len(notes) < 40
    assert [note for note in notes if "answers again after 3" in note or "waited 0 " in note] == [
        notes[0],
        notes[-1],
    ]


def test_a_store_that_stays_down_is_waited_for_once(
    store: FlakyStore, target: Target, cluster: FakeCluster, clock: Clock
) -> None:
    begin_outage(store, clock, at="-entries-", duration_s=FOR_EVER)
    with pytest.raises(BackupError, match="gave up after"):
        cluster.backup(target)
    assert retries.OUTAGE_S_MAX <= clock.now_s < retries.OUTAGE_S_MAX + 2 * retries.BACKOFF_MS_MAX / 1000


def test_a_writer_that_was_replaced_during_an_outage_changes_nothing_more(
    store: FlakyStore, target: Target, cluster: FakeCluster, clock: Clock
) -> None:
    taken = []

    def take_over(*_: object) -> Answer:
        clock.sleep(120)
        store.now_s += 120
        taken.append(FakeCluster("b").backup(open_target(ADDRESS)).id)
        return UNAVAILABLE

    store.fail(1, lambda request: "manifests/" in request.key, take_over)
    with pytest.raises(BackupError, match="another one has taken over"):
        cluster.backup(target)
    assert [Catalog(target).manifest(each).lineage for each in Catalog(target).ids] == ["b"]


@pytest.mark.parametrize(
    "answer",
    [
        Answer(0),
        Answer(502, b"<html>Bad Gateway</html>"),
        error(200, "InternalError"),
        error(400, "RequestTimeout"),
        error(429, "TooManyRequests"),
    ],
)
def test_passing_errors_are_outlasted(store: FlakyStore, target: Target, answer: Answer) -> None:
    store.fail(FOR_EVER, lambda _: len(store.requests) % 2, answer)
    stored = target.write("x", b"data")
    assert target.files() == {"x": stored}
    target.delete("x")
    assert store.objects == {}


@pytest.mark.parametrize(
    ("answer", "line"),
    [
        (error(403, "AccessDenied"), "AccessDenied"),
        (error(200, "AccessDenied"), "AccessDenied"),
        (error(403, "RequestTimeTooSkewed"), "set the clock"),
        (error(501, "NotImplemented"), "NotImplemented"),
        (error(507, "XMinioStorageFull"), "StorageFull"),
        (Answer(200, b"<!DOCTYPE html><html><br></html>"), "does S3 answer there"),
        (Answer(200, b"<ListAllMyBucketsResult/>"), "does S3 answer there"),
        (Answer(200, b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"), "only some"),
    ],
)
def test_lasting_errors_fail_at_once(store: FlakyStore, target: Target, answer: Answer, line: str) -> None:
    store.fail(FOR_EVER, bool, answer)
    with pytest.raises(BackupError, match=line):
        target.files()
    assert len(store.requests) == 1


def test_an_unknown_host_is_waited_for_only_if_it_was_known(
    store: FlakyStore, target: Target, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unknown(*_: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    target.files()
    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    with pytest.raises(BackupError, match="see AWS_ENDPOINT_URL and AWS_REGION"):
        open_target(ADDRESS).files()
    assert clock.now_s == 0
    with pytest.raises(BackupError, match="gave up"):
        target.files()


@pytest.mark.parametrize("attempts", [1, 100])
def test_aws_max_attempts_decides(store: FlakyStore, monkeypatch: pytest.MonkeyPatch, attempts: int) -> None:
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", str(attempts))
    store.fail(FOR_EVER, bool, UNAVAILABLE)
    with pytest.raises(BackupError, match=f"gave up after {attempts} attempt"):
        open_target(ADDRESS).files()
    assert len(store.requests) == attempts


def test_a_download_goes_on_where_it_was_cut(store: FlakyStore, target: Target) -> None:
    store.objects["shop/x"] = DATA, 0
    store.fail(FOR_EVER, bool, cut(2 * CHUNK_BYTES))
    assert target.read("x") == DATA
    assert [each.range for each in store.requests] == [None, *(f"bytes={n * CHUNK_BYTES}-" for n in (2, 4))]


@pytest.mark.parametrize("has_ranges", [True, False])
def test_a_download_never_joins_two_versions(store: FlakyStore, target: Target, has_ranges: bool) -> None:
    def cut_and_replace(request: Request, serve: Callable[[], Answer]) -> Answer:
        answer = cut(CHUNK_BYTES)(request, serve)
        store.objects["shop/x"] = DATA[::-1], 0
        return answer

    store.objects["shop/x"], store.has_ranges = (DATA, 0), has_ranges
    store.fail(1, bool, cut_and_replace)
    assert target.read("x") == DATA[::-1]


def test_a_download_that_never_gets_further_ends(store: FlakyStore, target: Target) -> None:
    store.objects["shop/x"], store.has_ranges = (DATA, 0), False
    store.fail(FOR_EVER, bool, cut(CHUNK_BYTES))
    with pytest.raises(BackupError, match="gave up"):
        target.read("x")


@pytest.mark.parametrize(
    "refusal",
    [error(403, "RetentionPolicyNotMet"), error(409, "ObjectLockedByBucketPolicy")],
    ids=["GCS", "R2"],
)
def test_a_retention_policy_only_delays_the_deletions(
    store: FlakyStore, target: Target, cluster: FakeCluster, clock: Clock, refusal: Answer
) -> None:
    """Each backup renews its lease, and the answer to one write is lost."""
    store.retention, cluster.before_end = refusal, lambda: clock.sleep(120)
    for _ in range(2):
        store.fail(
            1, lambda request: "manifests/" in request.key, lambda _, serve: serve()._replace(status=0)
        )
        cluster.backup(target, keep=1, is_full=True)
        store.now_s += 120
    assert len(Catalog(target).ids) == 2
    assert "retention policy keeps 1 older" in cluster.notes[-1]
    store.retention = None
    manifest = cluster.backup(target, keep=1)
    assert len(store.objects) == 1 + len(list(manifest.parts()))
    assert stored_entries(target, manifest) == cluster.entries()


def test_requests_follow_the_variables_for_a_proxy(
    store: FlakyStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    with forward_proxy(monkeypatch) as proxy:
        monkeypatch.setenv("HTTP_PROXY", f"http://{proxy.address}")
        open_target(ADDRESS).files()
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        open_target(ADDRESS).files()
        assert (len(proxy.heads), len(store.requests)) == (1, 2)
        monkeypatch.delenv("NO_PROXY")
        monkeypatch.setenv("HTTPS_PROXY", f"http://{proxy.address}")
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"https://127.0.0.1:{store.server_port}")
        proxy.refusal = "407 Proxy Authentication Required"
        with pytest.raises(BackupError, match="the proxy answers 407"):
            open_target(ADDRESS).files()
        assert len(proxy.heads) == 2
