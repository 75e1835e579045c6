"""One cluster for these tests. Each test has its own topics, client ids and users."""

from collections.abc import Iterator

import pytest

from integration.mqtt.cluster import MqttCluster
from tests.auth.oauth.signer import AUDIENCE, Signer


@pytest.fixture(scope="package")
def signer() -> Signer:
    return Signer()


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory, signer: Signer) -> Iterator[MqttCluster]:
    directory = tmp_path_factory.mktemp("mqtt")
    keys = signer.write(directory / "keys.json")
    settings = {
        "oauth_resource_server_id": AUDIENCE,
        "mqtt_certificate_login": True,
        "oauth_keys_file": str(keys),
    }
    with MqttCluster(directory, settings) as running:
        yield running
