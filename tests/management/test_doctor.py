"""The doctor's checks: each finds its item when that is broken, and no longer after its remedy."""

import json
import re
from pathlib import Path

import pytest

from node.broker.metadata import changes
from node.broker.metadata.last_backup import set_last_backup
from node.management.alarms.table import ALARMS
from node.management.doctor import process_facts
from node.management.doctor.checklist import CHECKLIST
from node.management.doctor.operations import DAY_MS
from node.system.mounts import Mount, file_system_of, read_mounts
from tests.management.patient import Patient

PAGE = Path(__file__).parents[2] / "docs" / "operations" / "production.md"


@pytest.fixture
def api() -> Patient:
    return Patient()


def test_page_and_checks_have_the_same_items() -> None:
    sections = PAGE.read_text().partition("\n## Read the report")[0]
    lines = [line for line in sections.splitlines() if line.startswith(("| ", "- ", "* "))]
    rows = [[cell.strip(" `") for cell in line.split("|")[1:-1]] for line in lines]
    assert [(row[0], row[2] != "nothing") for row in rows if row[0] != "item"] == [
        (item.name, bool(item.check or item.needs)) for item in CHECKLIST
    ]
    assert all(item.check or item.unknown for item in CHECKLIST)


def test_report_has_each_item_and_passes_none_that_is_open(api: Patient) -> None:
    report = api.report()
    open_items = {each["item"] for kind in ("findings", "unchecked", "unknown") for each in report[kind]}
    assert sorted([*open_items, *report["passed"]]) == sorted(item.name for item in CHECKLIST)


@pytest.mark.parametrize(
    ("item", "broken", "remedy"),
    [
        (
            "sizing",
            {"mqtts": "8883", "mqtt_retained_bytes_max": 1 << 30},
            {"mqtt_retained_bytes_max": 1 << 20},
        ),
        ("proxy", {"proxy_protocol_from": "127.0.0.1"}, {"trust_loopback": False}),
        ("tls", {"https": ""}, {"https": "15671"}),
        ("tls", {"stomp": "61613"}, {"stomps": "61614"}),
        ("tls", {"amqp": "[::]:5672"}, {"amqp": "127.0.0.1:5672"}),
        ("link-targets", {}, {"link_targets": "none"}),
    ],
)
def test_remedy_names_the_setting_that_ends_it(api: Patient, item: str, broken: dict, remedy: dict) -> None:
    api.add_user("anna", "policymaker")
    api.settings |= broken
    assert all(name in api.problems(item) for name in remedy)
    api.settings |= remedy
    assert not api.problems(item)


@pytest.mark.parametrize(
    ("row", "text"),
    [
        ({"mem_limit": 500 << 20}, "less than 512 MiB"),
        ({"mem_limit": 300 << 20}, "message_size_bytes_max"),
        ({"fd_total": 1024}, "ulimit"),
        ({"sockets_used": 801}, "connections_max"),
    ],
)
def test_sizing(api: Patient, row: dict, text: str) -> None:
    assert not api.problems("sizing")
    api.row |= row
    assert text in api.problems("sizing")


@pytest.mark.parametrize(
    "alarm", sorted({name for item in CHECKLIST for name in item.alarms} | {"partition"})
)
def test_alarm_is_a_finding_with_its_own_advice(api: Patient, alarm: str) -> None:
    assert alarm in {each.name for each in ALARMS}
    item = next((each.name for each in CHECKLIST if alarm in each.alarms), "alarms")
    api.row["alarms"] = [{"name": alarm, "text": "do this"}, {"name": "time", "text": "it ends by itself"}]
    assert "n1 says: do this" in api.problems(item)
    assert "by itself" not in json.dumps(api.report())


@pytest.mark.parametrize(("kind", "is_found"), [("ext4", False), ("nfs4", True), ("tmpfs", True)])
def test_file_system(api: Patient, monkeypatch: pytest.MonkeyPatch, kind: str, *, is_found: bool) -> None:
    monkeypatch.setattr(process_facts, "file_system_of", lambda _: (kind, 1))
    assert (kind in api.problems("disks")) == is_found


def test_mounts_are_read_as_the_kernel_writes_them(tmp_path: Path) -> None:
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/mountinfo").write_text(
        "9 1 0:5 / /my\\040data ro,relatime shared:2 - nfs4 h:/ rw\n"
    )
    assert read_mounts(tmp_path) == [Mount(tmp_path / "my data", "nfs4", is_writable=False)]
    assert file_system_of(Path("/proc/self"))[0] == "proc"


def test_nodes_on_one_machine_and_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    async def as_twin(_node: int, query: bytes) -> list[bytes]:
        return [part.replace(b'"n1"', b'"n2"') async for part in api.node.queries.answer_peer(query)]

    api = Patient("n2", send=as_twin)
    monkeypatch.setattr(process_facts, "file_system_of", lambda _: ("ext4", 1))
    assert api.problems("disks").startswith("On n1, n2, the data directory shares its disk")


def test_proxy_shows_itself_by_its_headers(api: Patient) -> None:
    api.settings["https"] = ""
    headers = {"X-Forwarded-Proto": "https"}
    assert "trust_loopback" in api.problems("proxy", **headers)
    assert not api.problems("tls", **headers)


def test_guest(api: Patient) -> None:
    assert api.problems("guest")
    api("PUT", "users/guest", {"password": "another", "tags": "administrator"})
    assert not api.problems("guest")


def test_permissions_and_limits_of_applications(api: Patient) -> None:
    for name in ("shop", "mail"):
        api.add_vhost(name)
        api.add_user(name, vhost=name)
    assert "may do anything in a virtual host: 'shop' in 'shop', 'mail' in 'mail'" in api.problems("users")
    for name in ("shop", "mail"):
        api("PUT", f"permissions/{name}/{name}", {"configure": "", "write": "^orders", "read": ".*"})
    api("PUT", "vhost-limits/shop/max-queues", {"value": 9})
    assert "have no limits: 'mail'." in api.problems("users")
    api("PUT", "user-limits/mail/max-publish-rate", {"value": "100/min"})
    assert not api.problems("users")


@pytest.mark.parametrize(
    ("line", "flags"),
    [
        ("serve --cluster-secret abc --default-password=abc", ["--cluster-secret", "--default-password"]),
        ("serve --standby-of https://u:abc@h", ["--standby-of"]),
        ("serve --cluster-secret-file f --default-password= --standby-of https://u@h:1", []),
    ],
)
def test_secret_flags(line: str, flags: list[str]) -> None:
    assert process_facts.secret_flags(line.split()) == flags


def test_backup_grows_old(api: Patient) -> None:
    assert "never" in api.problems("backups")
    for age_days, text in ((3, "The last backup is 3 days old"), (1, "")):
        api.core.submit(0, set_last_backup(0, api.view.cluster_ms() - age_days * DAY_MS))
        api.alone.turn()
        assert api.problems("backups").partition(".")[0] == text


def test_dead_letters_must_reach_a_queue_which_needs_nothing_itself(api: Patient) -> None:
    api("PUT", "queues/%2F/temporary", {"auto_delete": True})
    api("PUT", "exchanges/%2F/dead", {"type": "fanout"})
    api.declare("%2F/work", dead_letter_exchange="dead", delivery_limit=0, consumer_timeout=1000)
    api("POST", "bindings/%2F/e/dead/e/amq.fanout", {})
    api("POST", "bindings/%2F/e/amq.fanout/e/dead", {})
    api.declare("%2F/kept")
    api("POST", "bindings/%2F/e/amq.fanout/q/kept", {})
    assert {"dead-letters", "redelivery"} <= set(api.report()["passed"])


def test_consumer_timeout_of_the_node_serves_all_queues(api: Patient) -> None:
    api.declare("%2F/work")
    assert "without a consumer timeout" in api.problems("redelivery")
    api.settings["consumer_timeout_ms"] = "6h"
    assert "consumer-timeout" not in json.dumps(api.report()["findings"])


def test_second_address_exposes_a_plain_port(api: Patient) -> None:
    before = api.problems("tls")
    api.settings["amqp"] = "127.0.0.1:5672,10.0.0.1:5672"
    assert "amqp" in api.problems("tls") != before


def test_storage_quota_is_no_limit_of_a_stream(api: Patient) -> None:
    api("PUT", "vhost-limits/%2F/max-stored-bytes", {"value": 1 << 30})
    api.declare("%2F/bounded", queue_type="stream", max_length_bytes=1000)
    api.declare("%2F/endless", queue_type="stream")
    assert "size: 'endless'." in api.problems("streams")


def test_report_is_short_with_many_queues(api: Patient) -> None:
    api.alone.declare(*[f"q{number}" for number in range(2000)])
    assert "'q0', 'q1', 'q2' and 1,997 more" in api.problems("dead-letters")
    assert len(json.dumps(api.report())) < 6000


def test_monitor_learns_nothing_beyond_its_rights(api: Patient) -> None:
    api.add_vhost("hidden")
    api.core.submit(0, changes.set_permissions(0, "guest", "hidden", ".*", ".*", ".*"))
    api.add_user("watcher", "monitoring", vhost="/")
    api.add_user("maker", "policymaker", vhost="/")
    api.declare("hidden/payroll")
    api.connect(vhost="hidden").publish("payroll", b"")
    assert "payroll" in api.problems("dead-letters") and "hidden" in api.problems("confirms")
    report = api.report("watcher")
    assert not re.search("payroll|hidden|maker|'guest'", json.dumps(report))
    assert {"dead-letters", "prefetch", "guest", "secrets"} <= {each["item"] for each in report["unchecked"]}
    assert api("GET", "doctor", user="maker").status == 401
