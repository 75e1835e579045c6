"""A message from each address to all: `python -m integration.mqtt.across URL...`, with mqtt:// and ws:// URLs."""

import sys
from contextlib import ExitStack
from urllib.parse import urlsplit

from integration.mqtt.device import Device


def pass_messages(*urls: str) -> None:
    with ExitStack() as stack:
        devices = [stack.enter_context(_connect(url)) for url in urls]
        assert {device.subscribe("across") for device in devices} == {"Granted QoS 1"}
        for number, publisher in enumerate(devices):
            assert publisher.publish("across", b"%d" % number) == "Success"
            assert {device.message().payload for device in devices} == {b"%d" % number}


def _connect(url: str) -> Device:
    parts = urlsplit(url)
    return Device(
        (parts.hostname, parts.port),
        login=(parts.username, parts.password) if parts.username else None,
        listener={"mqtt": "mqtt", "ws": "web_mqtt"}[parts.scheme],
    )


if __name__ == "__main__":
    pass_messages(*sys.argv[1:])
