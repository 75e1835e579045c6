"""Sets up botocore's client for S3, and turns its errors into one line, of a type that says whether to try again."""

import contextlib
import os
import re
import socket
from collections.abc import Iterator
from typing import Any

import botocore.session
import urllib3.exceptions
from botocore import exceptions
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError

from node.backup.errors import ArchivedFile, BackupError, ObjectLocked
from node.backup.targets.retries import TransientFailure, UnknownHost
from node.config.settings import ConfigError

_CONFIG = Config(
    connect_timeout=10,
    # botocore's retries end before the body of a download, and say nothing while they wait.
    retries={"mode": "standard", "total_max_attempts": 1},
    # Not every store knows Amazon's newer checksums. Each compares the signed SHA-256 with what it has received.
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
    s3={"payload_signing_enabled": True},
)
ENDPOINT_HINT = "does S3 answer there? See AWS_ENDPOINT_URL"
_CREDENTIALS_HINT = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_HINTS_BY_CODE = {
    "NoSuchBucket": "create the bucket first",
    "InvalidAccessKeyId": _CREDENTIALS_HINT,
    "SignatureDoesNotMatch": _CREDENTIALS_HINT,
    "RequestTimeTooSkewed": "set the clock of this machine",
}
_TRANSIENT_STATUSES = {408, 429, *range(500, 600)} - {501, 505, 507}
_TRANSIENT_CODES = {
    "RequestTimeout", "IncompleteBody", "ClientDisconnect", "BadDigest", "XAmzContentSHA256Mismatch",
    "OperationAborted", "ConditionalRequestConflict", "SlowDown", "Throttling", "ThrottlingException",
    "KMS.ThrottlingException", "IDPCommunicationError",
}  # fmt: skip
"""They come with a status that is otherwise the client's fault."""
_PERMANENT_CODES = {"AccessDenied", "NoSuchBucket", "InvalidAccessKeyId", "SignatureDoesNotMatch"}
"""botocore gives the status 500 to every error in the body of a 200."""
_LOCKED_CODES = {"RetentionPolicyNotMet", "ObjectUnderActiveHold", "ObjectLockedByBucketPolicy"}
"""Of GCS and R2. Amazon's Object Lock refuses nothing that Warren asks: it keeps the old version."""
_CONNECTION_ERRORS = (
    exceptions.ConnectionError,
    exceptions.HTTPClientError,
    exceptions.IncompleteReadError,
    urllib3.exceptions.HTTPError,
)
_REFUSED_BY_PROXY = re.compile(r"Tunnel connection failed: (40[0-7][^'\"]*)")
_WEB_PAGE = re.compile(rb"\s*<(!doctype html|html)", re.IGNORECASE)


def connect() -> tuple[Any, int | None]:
    """A client with the credentials that the environment gives, and its AWS_MAX_ATTEMPTS. Raises ConfigError."""
    # On most machines nothing answers at the metadata address, and who has forgotten the keys would wait for it.
    os.environ.setdefault("AWS_EC2_METADATA_DISABLED", "true")
    try:
        session = botocore.session.Session()
        attempts_max = _attempts_max(session)
        if session.get_credentials() is None:
            raise ConfigError(
                "S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role; "
                "for the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false"
            )
        region = os.environ.get("AWS_REGION") or session.get_config_variable("region") or "us-east-1"
        session.set_config_variable("region", region)
        client = session.create_client("s3", config=_CONFIG)
    except (BotoCoreError, ValueError) as error:
        raise ConfigError(f"S3: {_one_line(error)}") from error
    client.meta.events.register("response-received.s3.ListObjectsV2", _refuse_web_page)
    return client, attempts_max


def _attempts_max(session: Any) -> int | None:
    if os.environ.get("AWS_MAX_ATTEMPTS") == "":
        del os.environ["AWS_MAX_ATTEMPTS"]  # botocore cannot read an empty one
    with contextlib.suppress(ValueError):
        attempts: int | None = session.get_config_variable("max_attempts")
        if attempts is None or attempts >= 1:
            return attempts
    raise ConfigError("S3: AWS_MAX_ATTEMPTS, or max_attempts of the profile, must be a number from 1")


def _refuse_web_page(response_dict: dict[str, Any] | None, **_: object) -> None:
    """Such as a store's console on the wrong port. botocore would take it for a passing error."""
    if response_dict and response_dict["status_code"] == 200 and _WEB_PAGE.match(response_dict["body"]):
        raise ResponseParserError("a web page")


@contextlib.contextmanager
def translate_errors(address: str) -> Iterator[None]:
    """Raises BackupError, or one of its subclasses, for whatever a request about `address` raises."""
    try:
        yield
    except ClientError as error:
        raise _translate_client_error(address, error) from error
    except ResponseParserError as error:
        raise BackupError(f"{address}: {ENDPOINT_HINT}") from error
    except _CONNECTION_ERRORS as error:
        raise _connection_failure(address, error) from error
    except (BotoCoreError, OSError) as error:
        raise BackupError(f"{address}: {_one_line(error)}") from error


def status_of(error: Exception) -> int:
    """0 if the error is no answer of the store."""
    return int(error.response["ResponseMetadata"]["HTTPStatusCode"]) if isinstance(error, ClientError) else 0


def _translate_client_error(address: str, error: ClientError) -> BackupError:
    code, message = (str(error.response.get("Error", {}).get(key) or "") for key in ("Code", "Message"))
    if code == "InvalidObjectState":
        return ArchivedFile(f"{address} is archived")
    status = status_of(error)
    is_transient = code in _TRANSIENT_CODES or (
        status in _TRANSIENT_STATUSES and code not in _PERMANENT_CODES
    )
    kind = ObjectLocked if code in _LOCKED_CODES else TransientFailure if is_transient else BackupError
    if not code or code.isdigit():  # no error of S3, only an HTTP status
        code, message = str(status), "the store is unavailable" if is_transient else ENDPOINT_HINT
    return kind(f"{address}: {code} for {error.operation_name}: {_HINTS_BY_CODE.get(code, message)}")


def _connection_failure(address: str, error: Exception) -> BackupError:
    line, cause = f"{address}: {_one_line(error)}", str(getattr(error, "kwargs", {}).get("error", ""))
    if refused := _REFUSED_BY_PROXY.search(cause):
        return BackupError(f"{address}: the proxy answers {refused[1]}: see HTTPS_PROXY and NO_PROXY")
    # TLS also reports a connection that ends in the handshake.
    if isinstance(error, exceptions.SSLError) and "EOF" not in cause and "BAD_RECORD_MAC" not in cause:
        return BackupError(f"{line}; for a private CA, set AWS_CA_BUNDLE")
    if isinstance(error, exceptions.EndpointConnectionError) and f"[Errno {socket.EAI_NONAME}]" in cause:
        return UnknownHost(f"{line}: the host is unknown")
    return TransientFailure(line)


def _one_line(error: Exception) -> str:
    return " ".join(str(error).split()).rstrip(".")
