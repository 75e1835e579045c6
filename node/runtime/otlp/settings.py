"""Reads the variables `OTEL_*`, as OpenTelemetry's specification defines them.

Platforms put them into every container, so no value stops a node: the log names what is ignored. It never shows a
value, because headers and URLs hold secrets.
"""

import logging
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from cluster.transport.channels import target_of

logger = logging.getLogger(__name__)

TIMEOUT_MS_DEFAULT: Final = 10_000
TIMEOUT_MS_MAX: Final = (1 << 31) - 1
"""Stands for no timeout."""
_SAMPLERS: Final = ("always_on", "always_off", "traceidratio")
_HEADER_PATTERN: Final = re.compile(r"[\w.-]+=[ -~]*", re.ASCII)
"""What both HTTP and gRPC take."""


class UnusableSettings(Exception):
    """Nothing can be exported. The text says what to change."""


@dataclass(slots=True, frozen=True)
class OtlpSettings:
    """Where and how spans are exported.

    Args:
        url: for gRPC, only its scheme counts.
        address: its host and port, which the log may show.
        share: of the messages with a sampled `traceparent`, from 0 to 1.
    """

    url: str = field(repr=False)
    address: str
    is_grpc: bool
    is_gzip: bool
    headers: dict[str, str] = field(repr=False)
    timeout_ms: int
    ca_file: Path | None
    certificate_file: Path | None
    key_file: Path | None
    resource: dict[str, str]
    share: float

    @property
    def is_secure(self) -> bool:
        return urlsplit(self.url).scheme == "https"


def read_settings(environment: Mapping[str, str]) -> OtlpSettings | None:
    """None: the export is switched off. Raises UnusableSettings."""
    variables = _Variables(environment)
    exporters = [each.strip() for each in variables.get("OTEL_TRACES_EXPORTER", "otlp").lower().split(",")]
    if variables.choice("OTEL_SDK_DISABLED", "false", "true") == "true" or exporters == ["none"]:
        return None
    if "otlp" not in exporters:
        raise UnusableSettings("Warren has only the exporter otlp: name it in OTEL_TRACES_EXPORTER")
    if not (share := _sample_ratio(variables)):
        return None
    is_grpc = variables.choice(variables.otlp("PROTOCOL"), "http/protobuf", "grpc") == "grpc"
    url, address = _endpoint(variables, is_grpc=is_grpc)
    timeout_ms = int(variables.number(variables.otlp("TIMEOUT"), TIMEOUT_MS_DEFAULT, TIMEOUT_MS_MAX))
    resource = variables.pairs("OTEL_RESOURCE_ATTRIBUTES", re.compile(r".+=.*", re.DOTALL))
    if name := variables.get("OTEL_SERVICE_NAME"):
        resource["service.name"] = name
    return OtlpSettings(
        url=url,
        address=address,
        is_grpc=is_grpc,
        is_gzip=variables.choice(variables.otlp("COMPRESSION"), "none", "gzip") == "gzip",
        headers={
            key.lower(): text
            for key, text in variables.pairs(variables.otlp("HEADERS"), _HEADER_PATTERN).items()
        },
        timeout_ms=timeout_ms or TIMEOUT_MS_MAX,
        ca_file=variables.file("CERTIFICATE"),
        certificate_file=variables.file("CLIENT_CERTIFICATE"),
        key_file=variables.file("CLIENT_KEY"),
        resource=resource,
        share=share,
    )


class _Variables:
    """An empty variable counts as unset, and so does one with a wrong value, after a warning."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment

    def get(self, name: str, default: str = "") -> str:
        return self._environment.get(name, "").strip() or default

    def otlp(self, option: str) -> str:
        """The name of the variable that decides an option: that for traces, or that for all signals."""
        own = f"OTEL_EXPORTER_OTLP_TRACES_{option}"
        return own if self.get(own) else f"OTEL_EXPORTER_OTLP_{option}"

    def file(self, option: str) -> Path | None:
        return Path(text) if (text := self.get(self.otlp(option))) else None

    def choice(self, name: str, default: str, *others: str) -> str:
        if (value := self.get(name, default).lower()) in (default, *others):
            return value
        logger.warning("%s is ignored: Warren uses %s, and also knows %s", name, default, ", ".join(others))
        return default

    def number(self, name: str, default: int, number_max: int) -> float:
        with suppress(ValueError):
            if 0 <= (number := float(self.get(name, str(default)))) <= number_max:
                return number
        logger.warning("%s is ignored: it must be a number from 0 to %d", name, number_max)
        return default

    def pairs(self, name: str, valid: re.Pattern[str]) -> dict[str, str]:
        pairs = {}
        for number, entry in enumerate(filter(str.strip, self.get(name).split(",")), 1):
            key, equals, value = [unquote(part.strip()) for part in entry.partition("=")]
            if "=" not in key and valid.fullmatch(key + equals + value):
                pairs[key] = value
            else:
                logger.warning(
                    "entry %d of %s is ignored: write it as name=value, in plain text", number, name
                )
        return pairs


def _sample_ratio(variables: _Variables) -> float:
    """Each span of the broker has a parent, so a sampler that is based on the parent takes all that are sampled."""
    by_parent = [f"parentbased_{each}" for each in _SAMPLERS]
    sampler = variables.choice("OTEL_TRACES_SAMPLER", *by_parent, *_SAMPLERS)
    if sampler == "traceidratio":
        return variables.number("OTEL_TRACES_SAMPLER_ARG", 1, 1)
    return float(sampler != "always_off")


def _endpoint(variables: _Variables, *, is_grpc: bool) -> tuple[str, str]:
    """The URL, and its host and port."""
    name = variables.otlp("ENDPOINT")
    url = variables.get(name)
    if is_grpc and "://" not in url:
        is_insecure = variables.choice(variables.otlp("INSECURE"), "false", "true") == "true"
        url = f"{'http' if is_insecure else 'https'}://{url}"
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme in ("http", "https") and (host := parts.hostname) and url.isprintable():
            if "TRACES" not in name:
                url = parts._replace(path=f"{parts.path.removesuffix('/')}/v1/traces").geturl()
            return url, target_of(host, parts.port or (443 if parts.scheme == "https" else 80))
    raise UnusableSettings(f"{name} must be a URL such as http://collector:4318")
