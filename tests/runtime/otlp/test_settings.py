"""The variables `OTEL_*`. No test here connects anywhere."""

import pytest

from node.runtime.otlp.settings import OtlpSettings, UnusableSettings, read_settings

OTLP = "OTEL_EXPORTER_OTLP_"


def read(otlp: dict[str, str] | None = None, **others: str) -> OtlpSettings | None:
    given = {"ENDPOINT": "http://collector:4318", **(otlp or {})}
    return read_settings(
        {OTLP + name: text for name, text in given.items()} | {f"OTEL_{k}": v for k, v in others.items()}
    )


@pytest.mark.parametrize(
    ("otlp", "url", "address"),
    [
        ({"TRACES_ENDPOINT": ""}, "http://collector:4318/v1/traces", "collector:4318"),
        ({"ENDPOINT": "https://u:p@c/base/?key=1"}, "https://u:p@c/base/v1/traces?key=1", "c:443"),
        ({"TRACES_ENDPOINT": "http://[::1]/own"}, "http://[::1]/own", "[::1]:80"),
        ({"TRACES_ENDPOINT": "c:4317", "PROTOCOL": "GRPC"}, "https://c:4317", "c:4317"),
        (
            {"TRACES_ENDPOINT": "c:4317", "TRACES_PROTOCOL": "grpc", "INSECURE": "True"},
            "http://c:4317",
            "c:4317",
        ),
    ],
)
def test_endpoint_is_built_as_the_specification_says(otlp: dict[str, str], url: str, address: str) -> None:
    settings = read(otlp)
    assert (settings.url, settings.address) == (url, address)


@pytest.mark.parametrize(
    "url",
    [
        "collector:4318",
        "unix:///run/otel",
        "http://",
        "http://c:99999",
        "http://[",
        "http://$(IP):x",
        "http://\udc80",
    ],
)
def test_wrong_endpoint_names_its_variable(url: str) -> None:
    with pytest.raises(UnusableSettings, match="OTEL_EXPORTER_OTLP_ENDPOINT must be a URL"):
        read({"ENDPOINT": url})


@pytest.mark.parametrize(
    ("variables", "share"),
    [
        ({"SDK_DISABLED": "TRUE"}, None),
        ({"SDK_DISABLED": "1"}, 1),
        ({"TRACES_EXPORTER": "none"}, None),
        ({"TRACES_EXPORTER": "console, otlp"}, 1),
        ({"TRACES_SAMPLER": "always_off"}, None),
        ({"TRACES_SAMPLER": "parentbased_always_off"}, 1),
        ({"TRACES_SAMPLER": "parentbased_traceidratio", "TRACES_SAMPLER_ARG": "0.1"}, 1),
        ({"TRACES_SAMPLER": "traceidratio", "TRACES_SAMPLER_ARG": "0.25"}, 0.25),
        ({"TRACES_SAMPLER": "traceidratio", "TRACES_SAMPLER_ARG": "nan"}, 1),
        ({"TRACES_SAMPLER": "xray", "TRACES_SAMPLER_ARG": "endpoint=x"}, 1),
    ],
)
def test_share_of_sampled_messages(variables: dict[str, str], share: float | None) -> None:
    settings = read(**variables)
    assert (settings and settings.share) == share


def test_wrong_values_are_ignored_with_a_line_that_does_not_show_them(
    caplog: pytest.LogCaptureFixture,
) -> None:
    headers = "Api-Key = a%20b=c, Bearer secret,bad name=secret,x=secret%0D%0Ay:z,"
    wrong = {"TIMEOUT": "10s", "COMPRESSION": "secret", "PROTOCOL": "http/json", "HEADERS": headers}
    settings = read(wrong, RESOURCE_ATTRIBUTES="service.name=a,zone=%C3%A4,secret", SERVICE_NAME="b")
    assert (settings.timeout_ms, settings.is_gzip, settings.is_grpc) == (10_000, False, False)
    assert (settings.headers, settings.resource) == ({"api-key": "a b=c"}, {"service.name": "b", "zone": "ä"})
    assert (len(caplog.messages), "secret" in caplog.text) == (7, False)
