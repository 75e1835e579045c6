"""What is special about S3: addresses, errors, long listings and the lease."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest

from node.backup.catalog import Catalog
from node.backup.errors import BackupError
from node.backup.targets import s3, s3_client
from node.backup.targets.address import open_target
from node.backup.targets.s3_client import S3Client
from node.config.settings import ConfigError
from tests.backup.fake_cluster import FakeCluster

KEYS = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}


@pytest.mark.parametrize(
    ("bucket", "variables", "url"),
    [
        ("b", {}, "https://b.s3.us-east-1.amazonaws.com"),
        ("a.b", {"AWS_DEFAULT_REGION": "eu-west-1"}, "https://s3.eu-west-1.amazonaws.com/a.b"),
        ("b", {"AWS_ENDPOINT_URL": "http://x:9000/"}, "http://x:9000/b"),
        ("b", {"AWS_ENDPOINT_URL": "http://x", "AWS_ENDPOINT_URL_S3": "https://y"}, "https://y/b"),
    ],
)
def test_the_url_of_a_bucket(bucket: str, variables: dict[str, str], url: str) -> None:
    assert S3Client(bucket, KEYS | variables).url == url


@pytest.mark.parametrize(
    ("variables", "line"),
    [
        ({"AWS_SECRET_ACCESS_KEY": ""}, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        ({"AWS_ENDPOINT_URL": "minio:9000"}, "AWS_ENDPOINT_URL is not http://host:port"),
        ({"AWS_ENDPOINT_URL": "http://minio:port"}, "AWS_ENDPOINT_URL is not http://host:port"),
        ({"AWS_REGION": "a/b"}, "is not a region"),
        ({"AWS_CA_BUNDLE": "/nowhere"}, "cannot read certificates from /nowhere"),
    ],
)
def test_bad_variables_are_refused_without_a_request(variables: dict[str, str], line: str) -> None:
    with pytest.raises(ConfigError, match=line):
        S3Client("b", KEYS | variables)


@pytest.mark.parametrize(
    "address", ["", "s3://", "s3:/b", "gs://b/p", "s3://b/../c", "s3://u:p@b", "s3://b/\n"]
)
def test_bad_addresses_are_refused(address: str) -> None:
    with pytest.raises(ConfigError, match="neither a folder nor s3://bucket/prefix"):
        open_target(address)


def test_a_wrong_key_and_a_missing_bucket_get_advice(
    s3_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(BackupError, match="NoSuchBucket for GET: create the bucket first"):
        open_target("s3://missing/prefix").files()
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(BackupError, match="SignatureDoesNotMatch for GET: check AWS_ACCESS_KEY_ID"):
        open_target(s3_address).files()


def test_a_listing_follows_its_pages_and_keeps_to_its_prefix(
    s3_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    request = S3Client.request

    def in_short_pages(*arguments: Any, query: dict[str, str] | None = None, **options: Any) -> Any:
        return request(*arguments, query=query and query | {"max-keys": "2"}, **options)

    monkeypatch.setattr(S3Client, "request", in_short_pages)
    target = open_target(f"{s3_address}/")
    written = {f"parts/{number}": target.write(f"parts/{number}", b"x" * number) for number in range(5)}
    open_target(f"{s3_address}-other").write("parts/9", b"")
    assert target.files() == written
    assert all(stored.etag for stored in written.values())


def test_an_increment_downloads_no_part(s3_address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, target, names = FakeCluster(), open_target(s3_address), []
    cluster.publish(10)
    cluster.backup(target)
    read = target.read
    monkeypatch.setattr(target, "read", lambda name: names.append(name) or read(name))
    assert cluster.backup(target).is_incremental
    assert names and not [name for name in names if name.startswith("parts/")]


def test_a_writer_whose_lease_has_expired_writes_no_manifest(
    s3_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(s3, "LEASE_S", 0.0)
    slow, target, taken = FakeCluster(), open_target(s3_address), []
    slow.publish(10)
    slow.before_end = lambda: taken.append(FakeCluster("b").backup(target).id)
    with pytest.raises(BackupError, match="another one has taken over"):
        slow.backup(target)
    assert Catalog(target).ids == taken


def test_a_lease_is_renewed(s3_address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(s3, "RENEW_S", 0.01)
    target, renewed = open_target(s3_address), threading.Event()
    write = target.write
    with target.lock():
        monkeypatch.setattr(target, "write", lambda name, data: renewed.set() or write(name, data))
        assert renewed.wait(30)
    with target.lock() as require_lock:
        require_lock()


def test_server_errors_are_repeated_and_redirects_are_not_followed(monkeypatch: pytest.MonkeyPatch) -> None:
    statuses = [503, 500, 200, 307]

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(statuses.pop(0))
            self.send_header("Location", "/elsewhere")
            self.end_headers()

    monkeypatch.setattr(s3_client, "BACKOFF_S", (0, 0))
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        client = S3Client("b", KEYS | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{server.server_port}"})
        try:
            assert client.request("GET", "key") is not None
            with pytest.raises(BackupError, match="status 307 for GET: does S3 answer at"):
                client.request("GET", "key")
        finally:
            server.shutdown()
    with pytest.raises(BackupError, match="no S3 answers at http"):
        client.request("GET", "key")
