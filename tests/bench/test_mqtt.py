"""The part on MQTT: its verdicts, and that the load generator notices a broker's faults."""

import socket
import threading
from collections.abc import Callable

import pytest

from bench import generator
from bench.clusters import WARREN
from bench.comparison import Results, Series
from bench.generator import Figures, LoadError, Settings
from bench.mqtt.brokers import MOSQUITTO, RABBITMQ
from bench.mqtt.loads import FLEET
from bench.mqtt.table import mqtt_table

CONNACK = b"\x20\x02\x00\x00"
SUBACK = b"\x90\x03\x00\x01\x00"


def test_each_load_shows_its_own_figure_for_each_broker() -> None:
    results: Results = {
        "mqtt-full0": {
            name: Series([{"cpu_us": cpu_us}])
            for name, cpu_us in ((WARREN, 12), (MOSQUITTO, 4), (RABBITMQ, 24))
        },
        "mqtt-kept1": {WARREN: Series([{"rate": 400}]), RABBITMQ: Series([{"rate": 100}])},
    }
    assert [row[1:] for row in mqtt_table(results)[1:]] == [
        ["12.0", "4.00", "24.0"],
        ["400", "-", "100"],
    ]


def test_the_table_says_how_many_devices_there_were() -> None:
    figures: Figures = {"devices": 19_000, "keep_alive_s": 11, "device_kib": 7, "core_percent": 6}
    _, memory, cpu, *_ = mqtt_table({FLEET: {WARREN: Series([{**figures, "joined_s": 1, "pause_ms": 1}])}})
    assert memory[0].startswith("19,000 idle devices with a keep alive of 11 s")
    assert (memory[1], cpu[1]) == ("7.00", "6.00")


def _through_a_broker(copies: Callable[[int], int]) -> Figures:
    """One subscriber, then one publisher, whose message number n is forwarded `copies(n)` times."""

    def serve(server: socket.socket) -> None:
        with server.accept()[0] as subscriber:
            for answer in (CONNACK, SUBACK):
                subscriber.recv(1000)
                subscriber.sendall(answer)
            with server.accept()[0] as publisher:
                publisher.recv(1000)
                publisher.sendall(CONNACK)
                for number, packet in enumerate(iter(lambda: publisher.recv(1000), b"")):
                    if packet[0] == 0x30:
                        subscriber.sendall(packet * copies(number))

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve, args=[server], daemon=True)
        thread.start()
        settings: Settings = {"size": 64, "window": 1, "warmup": 0.01, "seconds": 0.05}
        if not copies(0):
            settings["drain"] = 1  # this long the generator waits for what is lost
        return generator.run("mqtt", [f"127.0.0.1:{server.getsockname()[1]}"], settings)


@pytest.mark.long
@pytest.mark.usefixtures("program")
def test_a_faithful_broker_passes() -> None:
    assert _through_a_broker(lambda _: 1)["consumed"] > 0


@pytest.mark.long
@pytest.mark.usefixtures("program")
@pytest.mark.parametrize(("copies", "complaint"), [(0, "is lost"), (2, "got message 0 instead of 1")])
def test_a_lost_or_repeated_message_fails_the_round(copies: int, complaint: str) -> None:
    with pytest.raises(LoadError, match=complaint):
        _through_a_broker(lambda number: copies if number == 0 else 1)
