"""Signed requests to one bucket of an S3-compatible store.

Credentials come from the environment only. No other host than the endpoint, or its proxy, is ever contacted.
"""

import hashlib
import http.client
import re
import ssl
import time
import urllib.error
import urllib.request
from collections.abc import Mapping
from email.message import Message
from typing import NamedTuple
from urllib.parse import quote, urlencode, urlsplit
from xml.etree import ElementTree as ET

from aws_request_signer import AwsRequestSigner

from node.backup.errors import BackupError
from node.config.settings import ConfigError

TIMEOUT_S = 60.0
BACKOFF_S = (0.2, 1.0, 4.0)
"""Before each further attempt. S3 expects its clients to repeat a request that it has answered with a 5xx."""

_KEYS = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_ADVICE = {
    "NoSuchBucket": "create the bucket first",
    "InvalidAccessKeyId": _KEYS,
    "SignatureDoesNotMatch": _KEYS,
    "AccessDenied": "a backup needs s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject",
    "PermanentRedirect": "set AWS_REGION to the region of the bucket",
    "AuthorizationHeaderMalformed": "set AWS_REGION to the region of the bucket",
}


class Reply(NamedTuple):
    status: int
    headers: Message
    body: bytes


class S3Client:
    def __init__(self, bucket: str, variables: Mapping[str, str]) -> None:
        """Raises ConfigError."""
        key, secret = variables.get("AWS_ACCESS_KEY_ID"), variables.get("AWS_SECRET_ACCESS_KEY")
        if not key or not secret:
            raise ConfigError(f"s3://{bucket}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        region = variables.get("AWS_REGION") or variables.get("AWS_DEFAULT_REGION") or "us-east-1"
        token = variables.get("AWS_SESSION_TOKEN", "").strip()
        self._signer = AwsRequestSigner(region, key.strip(), secret.strip(), "s3", token)
        self._bucket = bucket
        self.url = _bucket_url(bucket, region, variables)
        # Built by hand, so that it follows no redirect: a signature is good for one host.
        self._opener = urllib.request.OpenerDirector()
        self._opener.add_handler(urllib.request.ProxyHandler())
        self._opener.add_handler(urllib.request.HTTPHandler())
        self._opener.add_handler(urllib.request.HTTPSHandler(context=_tls(variables.get("AWS_CA_BUNDLE"))))

    def request(
        self, method: str, key: str, *, query: Mapping[str, str] | None = None, body: bytes | None = None
    ) -> Reply | None:
        """None if there is no such object. Raises BackupError for any other failure."""
        url = f"{self.url}/{quote(key)}" + (f"?{urlencode(query, quote_via=quote)}" if query else "")
        reply = self._send_with_backoff(method, url, body)
        if reply.status < 300:
            return reply
        error = self.parse(reply) if reply.body.lstrip().startswith((b"<?xml", b"<Error")) else ET.Element("")
        code = error.findtext("{*}Code") or f"status {reply.status}"
        if code == "NoSuchKey":
            return None
        advice = _ADVICE.get(code) or error.findtext("{*}Message") or f"does S3 answer at {self.url}?"
        raise BackupError(f"s3://{self._bucket}/{key}: {code} for {method}: {advice}")

    def parse(self, reply: Reply) -> ET.Element:
        try:
            return ET.fromstring(reply.body)  # noqa: S314  # expat loads no external entity
        except ET.ParseError:
            raise BackupError(f"{self.url} gave no XML: does S3 answer there?") from None

    def _send_with_backoff(self, method: str, url: str, body: bytes | None) -> Reply:
        backoff_s = list(BACKOFF_S)
        while True:
            try:
                reply = self._send(method, url, body)
                if not backoff_s or (reply.status < 500 and reply.status != 429):
                    return reply
            except (OSError, ValueError, http.client.HTTPException) as error:
                reason = (
                    getattr(error, "reason", error) if isinstance(error, urllib.error.URLError) else error
                )
                if isinstance(reason, ssl.SSLCertVerificationError):
                    advice = "name its CA in AWS_CA_BUNDLE"
                    raise BackupError(f"{self.url}: {reason.verify_message}: {advice}") from error
                if not backoff_s:
                    raise BackupError(f"no S3 answers at {self.url}: {str(reason).strip()}") from error
            time.sleep(backoff_s.pop(0))

    def _send(self, method: str, url: str, body: bytes | None) -> Reply:
        headers = {} if body is None else {"Content-Type": "application/octet-stream"}
        # The store compares this hash with what it has received.
        headers |= self._signer.sign_with_headers(
            method, url, headers, hashlib.sha256(body or b"").hexdigest()
        )
        request = urllib.request.Request(url, body, headers, method=method)  # noqa: S310  # see `_bucket_url`
        with self._opener.open(request, timeout=TIMEOUT_S) as response:
            return Reply(response.status, response.headers, response.read())


def _bucket_url(bucket: str, region: str, variables: Mapping[str, str]) -> str:
    for name in ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"):
        if endpoint := variables.get(name, "").strip():
            if not re.fullmatch(r"https?://[^\s/@?#]+(/[\w./-]*)?", endpoint) or not _has_host(endpoint):
                raise ConfigError(f"{name} is not http://host:port or https://host:port")
            return f"{endpoint.rstrip('/')}/{bucket}"
    if not re.fullmatch(r"[a-z0-9-]+", region):
        raise ConfigError(f"AWS_REGION: {region!r} is not a region, such as eu-west-1")
    host = f"s3.{region}.amazonaws.com" + (".cn" if region.startswith("cn-") else "")
    # Amazon's wildcard certificate does not cover a name with dots.
    return f"https://{host}/{bucket}" if "." in bucket else f"https://{bucket}.{host}"


def _has_host(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def _tls(ca_file: str | None) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=ca_file or None)
    except OSError as error:
        raise ConfigError(f"AWS_CA_BUNDLE: cannot read certificates from {ca_file}: {error}") from None
