"""A node in the image with several listeners in rabbitmq.conf, and with its consumer timeout."""

import json
import socket
import ssl
from http.client import HTTPSConnection

import pika
import pytest

from integration.clients.image_shell import ACCEPTED, AS_GUEST, Shell, shell
from integration.harness import ANSWER_S_MAX, HOST

__all__ = ["shell"]

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

OTHER_HOST = "127.0.0.11"


@pytest.mark.parametrize("processes", [1, pytest.param(2, marks=pytest.mark.long)])
def test_each_listener_serves(shell: Shell, processes: int) -> None:
    port = int(shell.variables.pop("WARREN_AMQP").rpartition(":")[2])
    metrics_port, mqtt_port = port + 4000, port + 1000
    conf = shell.home / "rabbitmq.conf"
    conf.write_text(f"""
        listeners.tcp.local = {HOST}:{port}
        listeners.tcp.named = localhost:{port}
        listeners.tcp.other = {OTHER_HOST}:{port}
        mqtt.listeners.tcp.1 = {OTHER_HOST}:{mqtt_port}
        mqtt.listeners.tcp.2 = 127.0.0.12:{mqtt_port}
        prometheus.ssl.ip = {HOST}
        prometheus.ssl.port = {metrics_port}
        prometheus.ssl.certfile = {shell.home}/certs/n1.pem
        prometheus.ssl.keyfile = {shell.home}/certs/n1.key
        consumer_timeout = 500
    """)
    shell.variables |= {"RABBITMQ_CONFIG_FILE": str(conf), "WARREN_PROCESSES": str(processes)}
    shell.run(f"warren certs n1 --hosts {HOST}")
    assert shell.run("rabbitmq-server -detached && rabbitmqctl -q await_startup") == ""
    assert shell.run("rabbitmq-plugins enable rabbitmq_mqtt") == ""

    for host in (HOST, OTHER_HOST):
        pika.BlockingConnection(pika.ConnectionParameters(host, port)).close()
    for host in (OTHER_HOST, "127.0.0.12"):
        with socket.create_connection((host, mqtt_port), ANSWER_S_MAX) as client:
            client.sendall(AS_GUEST)
            assert client.recv(4) == ACCEPTED
    (overview,) = json.loads(shell.run("rabbitmqadmin -f raw_json show overview"))
    assert {HOST, OTHER_HOST} < {each["ip_address"] for each in overview["listeners"] if each["port"] == port}

    scraper = HTTPSConnection(
        HOST, metrics_port, context=ssl.create_default_context(cafile=shell.home / "certs/ca.pem")
    )
    scraper.request("GET", "/metrics")
    assert b"warren_" in scraper.getresponse().read()
    scraper.close()

    with pika.BlockingConnection(pika.ConnectionParameters(OTHER_HOST, port)) as connection:
        channel = connection.channel()
        channel.queue_declare("jobs", durable=True)
        deliveries = channel.consume("jobs", inactivity_timeout=0.1)
        assert next(deliveries) == (None, None, None)
        (consumer,) = json.loads(shell.run("rabbitmqadmin -f raw_json list consumers"))
        assert consumer["consumer_timeout"] == 500
        channel.basic_publish("", "jobs", b"job")
        # The generator ends when the node cancels the consumer.
        assert [body for _, _, body in deliveries if body] == [b"job"]
        assert channel.basic_get("jobs")[0].redelivered
