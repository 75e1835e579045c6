"""The longest token that the manual allows works over HTTP, also through its nginx."""

import http.client
import json
import ssl
from base64 import b64encode
from contextlib import closing
from pathlib import Path

import pytest

from integration.harness import HOST, Cluster
from integration.helpers.nginx import ONE_NODE, WITH_PREFIX, needs_nginx, nginx
from node.auth.oauth.tokens import TOKEN_CHARS_MAX
from tests.auth.oauth.signer import AUDIENCE, Signer

SCOPES = ("rabbitmq.tag:administrator", "rabbitmq.configure:*/*", "rabbitmq.write:*/*", "rabbitmq.read:*/*")
MESSAGE = {"routing_key": "jobs", "properties": {}, "payload": "x", "payload_encoding": "string"}


@needs_nginx
@pytest.mark.parametrize(
    ("server", "prefix"), [(ONE_NODE, ""), (WITH_PREFIX, "/warren")], ids=["root", "prefix"]
)
def test_longest_token_declares_and_publishes(tmp_path: Path, server: str, prefix: str) -> None:
    signer = Signer()
    room = TOKEN_CHARS_MAX - len(signer.token(*SCOPES, groups=""))
    token = signer.token(*SCOPES, groups="g" * (room * 3 // 4 - 1))
    settings = {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": str(signer.write(tmp_path / "keys"))}
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    with (
        Cluster(tmp_path / "one", 1, settings) as cluster,
        nginx(server, cluster.nodes * 3, tmp_path) as port,
    ):

        def status_of(method: str, path: str, body: object, authorization: str) -> int:
            with closing(http.client.HTTPSConnection(HOST, port, context=tls)) as client:
                client.request(
                    method, f"{prefix}/api/{path}", json.dumps(body), {"Authorization": authorization}
                )
                return client.getresponse().status

        basic = f"Basic {b64encode(f'anna:{token}'.encode()).decode()}"
        assert status_of("PUT", "queues/%2F/jobs", {"durable": True}, f"Bearer {token}") == 201
        assert status_of("POST", "exchanges/%2F/amq.default/publish", MESSAGE, basic) == 200
