"""Every command and every view of the page work in a cluster that is hardened as the manual says.

It has the chart's values for production, and so TLS, no `guest` and no trust in loopback. People sign on at a provider,
and come through the manual's nginx, under a prefix. The proxy and the provider run outside the three machines.
"""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from integration.helpers.nginx import NGINX, TO_TLS_PORTS, WITH_PREFIX, needs_nginx, write_configuration
from integration.kubernetes import network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.release import FULL_NAME, PODS, WITH_MQTT, Release
from integration.kubernetes.scenes import new_release, prepare_for_production
from integration.page.browser import needs_browser, run_scenario_at
from node.net.tls.ca import CertificateAuthority
from tests.cli.hardened_commands import Step, steps
from tests.helm.tool import CHART

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800), needs_nginx]

HUB = network.IPV4.hub
URL = f"https://{HUB}/warren/"
ISSUER = f"https://{HUB}:8443"
ADMINISTRATOR = "shop"
CLIENT_SECRET = "only the nodes know this"
SETTINGS = {
    "oauth_resource_server_id": "rabbitmq",
    "oauth_issuer": ISSUER,
    "oauth_ca_file": "/oauth/ca.pem",
    "oauth_scope_claims": ["roles"],
    "oauth_user_claims": ["preferred_username"],
    "sso_client_id": "warren",
    "http_password_login": False,
    "http_password_users": [ADMINISTRATOR],
}
PRELUDE = """
cd "$(mktemp -d)" && export XDG_CONFIG_HOME=$PWD TERM=xterm
FIRST_ID='import json, sys; print(json.load(sys.stdin)[0]["id"])'
echo "door:\\$6\\$$(printf 123456789012 | base64)\\$$(head -c 64 /dev/zero | base64 -w0)" >mosquitto.passwd
"""
AT_TERMINAL = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))"
CONSUMER = """
import pika, ssl, sys
where = pika.URLParameters(sys.argv[1])
where.ssl_options = pika.SSLOptions(ssl.create_default_context(cafile=sys.argv[2]), sys.argv[3])
channel = pika.BlockingConnection(where).channel()
channel.queue_declare("orders", durable=True)
channel.basic_consume("orders", print)
print("consuming", flush=True)
channel.start_consuming()
"""


class Site(NamedTuple):
    """`folder` has the CA of the nodes in certs/, and that of the proxy and the provider in outer/."""

    release: Release
    folder: Path

    @property
    def outer_ca(self) -> CertificateAuthority:
        return CertificateAuthority(self.folder / "outer")

    @property
    def service_name(self) -> str:
        return f"{FULL_NAME}.{self.release.namespace}.svc"


@pytest.fixture(scope="module")
def site(kubernetes: Kubernetes) -> Iterator[Site]:
    with new_release(kubernetes) as release:
        made = Site(release, kubernetes.sandbox.directory / "hardened")
        made.folder.mkdir()
        install_chart(made)
        start_proxy(made)
        yield made
    assert not (made.folder / "strays.log").read_text(), "these requests went to the root of the proxy"


def install_chart(site: Site) -> None:
    release = site.release
    prepare_for_production(release, site.folder)
    release.kubectl("create", "configmap", "provider", f"--from-file=ca.pem={site.outer_ca.file}")
    release.kubectl(
        "create", "secret", "generic", "provider", f"--from-literal=client-secret={CLIENT_SECRET}"
    )
    values = {
        "auth": {"user": ADMINISTRATOR},
        "oauth": {"existingConfigMap": "provider", "existingSecret": "provider"},
        "settings": SETTINGS,
    }
    (site.folder / "shop.yaml").write_text(json.dumps(values))
    release.deploy(
        f"--values={CHART / 'values-production.yaml'}", f"--values={site.folder}/shop.yaml", WITH_MQTT
    )
    release.kubernetes.wait_until("the pods are ready", lambda: release.ready() == set(PODS))


def start_proxy(site: Site) -> None:
    """Only addresses, names and files are replaced in the manual's blocks. Requests beside the prefix are logged."""
    addresses = (f"{pod['status']['podIP']}:15671" for pod in site.release.pods().values())
    certificate, key = site.outer_ca.make("proxy", [HUB])
    server = re.sub(r"[\d.]+:15672", lambda _: next(addresses), WITH_PREFIX)
    root = f"location / {{ access_log {site.folder}/strays.log; return 404; }}"
    for shown, own in {
        "proxy_pass http://warren$warren_uri;": TO_TLS_PORTS,
        "location = /warren {": f"{root} location = /warren {{",
        "shop-warren.default.svc": site.service_name,
        "/etc/ssl/warren-ca.pem": site.folder / "certs/ca.pem",
        "/etc/ssl/broker.pem": certificate,
        "/etc/ssl/broker.key": key,
    }.items():
        assert shown in server
        server = server.replace(shown, str(own))
    kubernetes = site.release.kubernetes
    kubernetes.sandbox.start(
        "nginx", str(NGINX), "-e", "stderr", "-c", write_configuration(server, site.folder)
    )
    kubernetes.wait_until("nginx runs", (site.folder / "pid").exists)


@needs_browser
def test_every_view_works_after_single_sign_on(site: Site) -> None:
    """It comes before the commands, because views go on linking to queues that those delete."""
    release, sandbox = site.release, site.release.kubernetes.sandbox
    certificate, key = site.outer_ca.make("provider", [HUB])
    token_file = site.folder / "token"

    def use_token() -> None:
        variables = (
            f"SSL_CERT_FILE={site.outer_ca.file}",
            f"WARREN_URL=https://anna:{token_file.read_text()}@{HUB}/warren/",
        )
        assert "orders" in sandbox.run("env", *variables, Path(sys.executable).with_name("warren"), "queues")

    release.warren("streams", "declare", "events")
    release.warren("policies", "set", "short", "^orders", "max-length=5")
    amqp = f"amqps://{release.login}@{release.pods()[PODS[0]]['status']['podIP']}"
    client = (sys.executable, "-c", CONSUMER, amqp, site.folder / "certs/ca.pem", site.service_name)
    consumer = sandbox.popen(*client, stdout=subprocess.PIPE)
    with consumer:
        try:
            assert consumer.stdout is not None and consumer.stdout.readline() == "consuming\n"
            run_scenario_at(
                "hardened", URL, {"use the token": use_token}, sandbox.enter,
                ISSUER=ISSUER, CERTIFICATE=str(certificate), KEY=str(key), CLIENT_SECRET=CLIENT_SECRET,
                TOKEN_FILE=str(token_file),
            )  # fmt: skip
        finally:
            release.warren("connections", "close", "--user", ADMINISTRATOR)


def test_every_command_works_from_outside_and_in_a_pod(site: Site) -> None:
    release, password = site.release, site.release.login.partition(":")[2]
    outside = f"""
        export PATH={Path(sys.executable).parent}:$PATH SSL_CERT_FILE={site.outer_ca.file}
        N=outside NODE={PODS[1]} OWN_URL=https://{release.login}@{HUB}/warren/
        echo {password} | warren context add shop --url '{URL}#/queues' --user {ADMINISTRATOR}
        export WARREN_CONTEXT=shop
    """
    # The pod's variables then name a password that is wrong, as they do after a change.
    inside = f"""
        N=inside NODE={PODS[2]} OWN_URL=http://{release.login}@127.0.0.1:15672
        unset WARREN_DEFAULT_PASSWORD_FILE; export WARREN_DEFAULT_PASSWORD=an-old-password
    """
    in_pod = ("kubectl", f"--namespace={release.namespace}", "exec", "--stdin", PODS[0], "--")
    with ThreadPoolExecutor() as threads:
        failures = {
            "outside": threads.submit(
                run_session, site, ("env", f"TMPDIR={site.folder}"), outside, steps(is_in_pod=False)
            ),
            "in the pod": threads.submit(run_session, site, in_pod, inside, steps(is_in_pod=True)),
        }
    report = "\n".join(f"{place}: {each}" for place, found in failures.items() for each in found.result())
    assert not report, report


def run_session(site: Site, place: tuple[str, ...], beginning: str, session: list[Step]) -> list[str]:
    """Returns a line for each step that has not ended as it should."""
    script = [PRELUDE, beginning]
    for step in session:
        line = f"warren {step.line}"
        if step.line == "top":
            line = f"printf q | LINES=24 COLUMNS=100 python3 -c {shlex.quote(AT_TERMINAL)} {line}"
        script.append(f"echo '<step>'; {{ {line}; }} </dev/null 2>&1; echo \"<exit>$?\"")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with site.release.kubernetes.sandbox.popen(*place, "bash", errors="replace", **pipes) as shell:
        output = shell.communicate("\n".join(script))[0]
    outcomes = re.findall(r"<step>\n(.*?)<exit>(\d+)", output, re.DOTALL)
    assert len(outcomes) == len(session), output
    return [
        f"warren {step.line} ended with {code}: {said[-400:].strip()}"
        for step, (said, code) in zip(session, outcomes, strict=True)
        if code != ("1" if step.refusal else "0") or step.refusal not in said
    ]
