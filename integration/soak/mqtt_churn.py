"""The MQTT scenarios of the soak test. Each round has client ids, filters and topics that no round had before."""

from collections import deque

from integration.soak.churn import SMALL_BODY, Scenario
from integration.soak.device import Device
from integration.soak.tally import CREATED
from tests.protocols.mqtt.client import Will

FILTERS = 10
STAYING = 100
"""Clean sessions that are connected at a time. One that stays a while reaches the collector's oldest generation."""
EXPIRY_S = 10
"""Of persistent sessions and retained messages."""


class Churn:
    """Attributes: scenarios: as in `churn`, but they take the address of an MQTT port."""

    def __init__(self, hosts: list[str]) -> None:
        self._hosts = hosts
        self._staying: deque[Device] = deque()
        self.scenarios: tuple[Scenario, ...] = (
            self.clean_session,
            self.persistent_session,
            self.shared_subscription,
            self.retained_messages,
        )

    def clean_session(self, host: str, number: int) -> None:
        """A device with filters and a retained will. It stays for some rounds, and then vanishes."""
        will = Will(f"wills/{number}", SMALL_BODY, 1, retain=True, properties={"message_expiry": EXPIRY_S})
        device = Device(host, f"clean-{number}", will=will)
        device.subscribe(*[f"clean/{number}/{each}/+" for each in range(FILTERS)])
        device.publish(f"clean/{number}/0/state", SMALL_BODY)
        self._staying.append(device)
        CREATED.add(mqtt_client_ids=1)
        if len(self._staying) > STAYING:
            self._staying.popleft().leave()

    def persistent_session(self, host: str, number: int) -> None:
        """A session with QoS 2 and a delayed will. Another node takes it over, and then it expires."""
        will = Will(f"wills/kept/{number}", SMALL_BODY, 1, properties={"will_delay": EXPIRY_S // 2})
        options = {"clean": False, "will": will, "properties": {"session_expiry": EXPIRY_S}}
        first = Device(host, f"kept-{number}", **options)
        first.subscribe(*[f"kept/{number}/{each}/#" for each in range(FILTERS)], qos=2)
        first.publish(f"kept/{number}/0", SMALL_BODY, qos=2)
        first.publish(f"clean/{number}/1/state", SMALL_BODY, qos=2)
        second = Device(self._next(host), f"kept-{number}", **options)
        first.leave()
        second.leave()
        CREATED.add(mqtt_client_ids=1)

    def shared_subscription(self, host: str, number: int) -> None:
        """Two members on different nodes. The subscription ends with them."""
        members = [Device(each, "") for each in (host, self._next(host))]
        for member in members:
            member.subscribe(f"$share/workers/jobs/{number}")
        members[0].publish(f"jobs/{number}", SMALL_BODY)
        members[0].close()
        members[1].leave()
        CREATED.add(mqtt_client_ids=len(members))

    def retained_messages(self, host: str, number: int) -> None:
        """One is read and deleted, and one expires."""
        device = Device(host, f"retaining-{number}")
        device.publish(f"state/{number}/a", SMALL_BODY, retain=True)
        device.publish(f"state/{number}/b", SMALL_BODY, retain=True, properties={"message_expiry": EXPIRY_S})
        device.subscribe(f"state/{number}/+")
        device.publish(f"state/{number}/a", b"", retain=True)
        device.close()
        CREATED.add(mqtt_client_ids=1)

    def _next(self, host: str) -> str:
        return self._hosts[(self._hosts.index(host) + 1) % len(self._hosts)]
