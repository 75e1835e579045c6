"""The whole contract suite, with the toy as one more row of the table of protocols."""

import ast
from pathlib import Path

from tests.contract import table
from tests.contract.broker import PASSWORD, USER, VHOST
from tests.contract.conftest import broker, keys_file, oauth_broker, sees, signer, start  # noqa: F401
from tests.contract.fixtures import (
    costly_topic,  # noqa: F401
    ends,  # noqa: F401
    get,  # noqa: F401
    limited,  # noqa: F401
    subscriber_under,  # noqa: F401
)
from tests.sweeps import sweep
from tests.toy import core, session
from tests.toy.contract import (
    copies_of,
    dialect,  # noqa: F401
)

FILES = sorted(Path(table.__file__).parent.glob("test_*.py"))
SAMPLE = ("test_alarms", "test_limits", "test_logins", "test_monitoring", "test_permissions")

globals().update(
    copy
    for file in sweep(FILES, sample=[each for each in FILES if each.stem in SAMPLE])
    if file.stem != "test_registration"  # it has no client: it compares the product's tables
    if file.stem not in ("test_handovers", "test_remote_backends")  # each has its fixtures, and a module here
    for copy in copies_of(file.stem).items()
)


def test_a_line_publishes_and_another_consumes(broker) -> None:  # noqa: F811
    client, queues = broker.open(), broker.cores[1].metadata.topology.queues
    client.link.send(f"login {USER} {PASSWORD} {VHOST}\nsub a.*\npub a.b hello%20world\n".encode())
    broker.wait()
    assert ([tuple(each[:2]) for each in client.messages], len(list(queues(VHOST)))) == (
        [("a.b", b"hello world")],
        1,
    )
    client.link.send(b"ack 1\nack 1\n")
    broker.wait()
    assert (client.seen, list(queues(VHOST))) == ("no 503", [])


def test_toy_borrows_nothing_from_another_protocol() -> None:
    for module in (core, session):
        statements = ast.walk(ast.parse(Path(module.__file__).read_text()))
        imported = [ast.unparse(each) for each in statements if isinstance(each, ast.Import | ast.ImportFrom)]
        assert [each for each in imported if "node.protocols" in each] == []
