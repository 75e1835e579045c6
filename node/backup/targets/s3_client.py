"""Sets up botocore's client for S3, and turns its errors into one line."""

import contextlib
import os
from collections.abc import Iterator
from typing import Any

import botocore.session
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, SSLError
from botocore.parsers import ResponseParserError

from node.backup.errors import BackupError
from node.config.settings import ConfigError

_CONFIG = Config(
    connect_timeout=10,
    retries={"mode": "standard", "total_max_attempts": 4},
    # Not every store knows Amazon's newer checksums. Each compares the signed SHA-256 with what it has received.
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
    s3={"payload_signing_enabled": True},
)
_NO_S3 = "does S3 answer there? See AWS_ENDPOINT_URL"
_KEYS = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_ADVICE = {
    "NoSuchBucket": "create the bucket first",
    "InvalidAccessKeyId": _KEYS,
    "SignatureDoesNotMatch": _KEYS,
}


def connect() -> Any:
    """A client with the credentials that the environment gives. Raises ConfigError."""
    # On most machines nothing answers at the metadata address, and who has forgotten the keys would wait for it.
    os.environ.setdefault("AWS_EC2_METADATA_DISABLED", "true")
    try:
        session = botocore.session.Session()
        if session.get_credentials() is None:
            raise ConfigError("S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role")
        region = os.environ.get("AWS_REGION") or session.get_config_variable("region") or "us-east-1"
        session.set_config_variable("region", region)
        return session.create_client("s3", config=_CONFIG)
    except (BotoCoreError, ValueError) as error:
        raise ConfigError(f"S3: {_one_line(error)}") from error


@contextlib.contextmanager
def explained(address: str) -> Iterator[None]:
    """Raises BackupError for whatever a request about `address` raises."""
    try:
        yield
    except ClientError as error:
        code, message = (error.response.get("Error", {}).get(key, "") for key in ("Code", "Message"))
        if not code or code.isdigit():  # no error of S3, only an HTTP status
            code, message = error.response["ResponseMetadata"]["HTTPStatusCode"], _NO_S3
        raise BackupError(
            f"{address}: {code} for {error.operation_name}: {_ADVICE.get(code, message)}"
        ) from error
    except ResponseParserError as error:
        raise BackupError(f"{address}: {_NO_S3}") from error
    except SSLError as error:
        raise BackupError(f"{address}: {_one_line(error)}; for a private CA, set AWS_CA_BUNDLE") from error
    except (BotoCoreError, OSError) as error:
        raise BackupError(f"{address}: {_one_line(error)}") from error


def _one_line(error: Exception) -> str:
    return " ".join(str(error).split())
