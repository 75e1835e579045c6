"""The image's rabbitmqctl and others, without a container. `rabbitmqctl.txt` is a session with RabbitMQ 4.2.5."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from integration.clients.image_shell import Shell, shell
from integration.harness import ANSWER_S_MAX, HOST, wait_for
from node.auth.local_login import LocalLogin
from node.system.local_secret import FILE, USER, renew_secret

__all__ = ["shell"]

SESSION = (Path(__file__).parent / "rabbitmqctl.txt").read_text()


def test_session_is_that_of_rabbitmq(shell: Shell) -> None:
    assert shell.run("rabbitmq-server -detached") == ""
    lines = re.findall(r"^\$ (.*)", SESSION, re.MULTILINE)
    session = "".join(f"$ {line}\n{shell.run(line)}" for line in lines)
    # RabbitMQ is silent about a topic permission whose exchange is missing, and so perhaps misspelt.
    warning = "warren: warning: it has no effect until a topic exchange of that name is declared\n"
    assert session.count(warning) == 1
    assert session.replace(warning, "") == SESSION


@pytest.mark.parametrize("processes", [1, 2])
def test_tools_need_a_node_and_no_guest(shell: Shell, processes: int) -> None:
    assert shell.run("rabbitmqctl list_users").endswith("[69]\n")
    script = f"""set -e; WARREN_PROCESSES={processes} rabbitmq-server -detached
        rabbitmqadmin -q declare vhost name=shop; rabbitmqctl -s list_permissions -p shop
        rabbitmqctl -q delete_user guest
        rabbitmqadmin -V shop declare queue name=jobs
        rabbitmqadmin -V shop publish routing_key=jobs payload=one
        rabbitmqadmin -V shop list queues name durable
        rabbitmqctl -q set_parameter -p shop tool colour 5; rabbitmqctl -s list_parameters -p shop
        rabbitmqctl -q clear_parameter -p shop tool colour
        rabbitmqctl -q export_definitions all.json; rabbitmqctl delete_queue -p shop jobs | tail -n 1
        rabbitmqctl -q import_definitions all.json; rabbitmqctl -s list_queues -p shop name messages
        rabbitmqadmin -u guest -p guest list users"""
    assert shell.run(script).splitlines() == [
        "guest\t.*\t.*\t.*", "queue declared", "Message published",
        "+------+---------+", "| name | durable |", "+------+---------+", "| jobs | True    |", "+------+---------+",
        "tool\tcolour\t5", "Queue was successfully deleted with 1 ready messages", "jobs\t0",
        "*** Access refused: /api/users", "", "[1]",
    ]  # fmt: skip


def test_import_that_refuses_an_object_takes_the_rest_and_fails(shell: Shell) -> None:
    queues = [
        {"name": "good", "vhost": "/"},
        {"name": "bad", "vhost": "/", "arguments": {"x-max-length": "a"}},
    ]
    shell.run(f"rabbitmq-server -detached; echo '{json.dumps({'queues': queues})}' > two.json")
    for line, code in (("rabbitmqctl import_definitions two.json", 70), ("rabbitmqadmin import two.json", 1)):
        output = shell.run(line)
        assert "left out: queue bad" in output and "the import is incomplete" in output
        assert output.endswith(f"[{code}]\n")
    assert shell.run("rabbitmqctl -s list_queues name") == "good\n"


@pytest.mark.parametrize(
    "line", ["add_user", "delete_user a b", "list_users --all x", "eval 1", "add_vhost -p"]
)
def test_wrong_usage_is_64(shell: Shell, line: str) -> None:
    assert shell.run(f"rabbitmqctl {line}").endswith("[64]\n")


def test_plugins_go_into_their_file_and_missing_ones_are_named(shell: Shell) -> None:
    output = shell.run("rabbitmq-plugins enable --offline rabbitmq_mqtt rabbitmq_tracing && cat plugins")
    assert (
        output == "rabbitmq-plugins: Warren does not have these plugins: rabbitmq_tracing\n[rabbitmq_mqtt].\n"
    )
    assert shell.run("rabbitmq-plugins list rabbitmq_mqtt") == "[E ] rabbitmq_mqtt\n"  # its port is closed
    assert shell.run("rabbitmq-plugins disable rabbitmq_mqtt && cat plugins") == "[].\n"
    assert shell.run("rabbitmq-plugins is_enabled rabbitmq_management") == ""
    assert shell.run("rabbitmq-plugins is_enabled rabbitmq_tracing").endswith("[69]\n")


def test_protected_user_is_changed_only_by_the_tools_of_the_operator(shell: Shell) -> None:
    script = """set -e; hash=$(rabbitmqctl hash_password one --hashing-algorithm SHA-512 | tail -n 1)
        rabbitmq-server -detached; rabbitmqctl -q add_user kept "$hash" --pre-hashed-password
        rabbitmqctl -q set_user_tags kept protected; rabbitmqctl -q authenticate_user kept one
        rabbitmqctl -q change_password kept two"""
    assert shell.run(script) == ""
    assert "Protected users" in shell.run("rabbitmqadmin delete user name=kept")
    assert shell.run("warren users change kept --tag protected --force") == "user kept changed\n"
    assert (
        shell.run("rabbitmqctl -q delete_user kept; rabbitmqctl -s list_users") == "guest\t[administrator]\n"
    )


def test_warren_reaches_its_node_whatever_becomes_of_the_first_user(shell: Shell) -> None:
    """It acts as that user while it can, so that a new virtual host is open to the container's clients."""
    del shell.variables["WARREN_URL"]
    shell.variables["WARREN_TRUST_LOOPBACK"] = "false"
    script = """set -e; rabbitmq-server -detached
        warren status >/dev/null
        warren users add anna --tag administrator --tag protected --password first &>/dev/null
        warren users change anna --password second --force
        warren users change guest --password another
        warren vhosts add shop >/dev/null; rabbitmqctl -s list_permissions -p shop
        warren queues declare jobs --vhost shop >/dev/null
        warren users delete guest --yes
        warren status >/dev/null
        warren publish jobs one --vhost shop >/dev/null; rabbitmqctl -s list_queues -p shop name messages
        warren audit --json >audit.json"""
    assert shell.run(script).splitlines() == [
        "user anna changed", "user guest changed", "guest\t.*\t.*\t.*", "user guest deleted", "jobs\t1",
    ]  # fmt: skip
    assert USER in (shell.home / "audit.json").read_text()
    assert shell.run("warren users --url $WARREN_HTTP").endswith("[1]\n")  # a URL gets no secret


def test_secret_counts_only_here_only_now_and_only_while_it_is_private(tmp_path: Path) -> None:
    login = LocalLogin(tmp_path, "0.0.0.0")
    assert login.identify("", HOST) is None
    renew_secret(tmp_path)
    secret = (tmp_path / FILE).read_text()
    assert login.identify(secret, HOST) is not None
    for wrong in ((secret, "192.0.2.1"), ("ä" * len(secret), HOST), ("", HOST), ("0" * len(secret), HOST)):
        assert login.identify(*wrong) is None
    (tmp_path / FILE).chmod(0o640)
    assert login.identify(secret, HOST) is None
    renew_secret(tmp_path)
    assert login.identify(secret, HOST) is None


def test_shovels_and_federation(shell: Shell) -> None:
    far = f"amqp://nobody:hush@{shell.variables['WARREN_AMQP']}"
    shovel = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
    output = shell.run(f"""set -e; rabbitmq-plugins enable rabbitmq_shovel rabbitmq_federation
        rabbitmq-server -detached; rabbitmqctl -q set_parameter shovel s '{json.dumps(shovel)}'
        rabbitmqctl set_parameter federation-upstream far '{{"uri":"{far}"}}'
        rabbitmqctl -q set_policy f ^amq.fanout '{{"federation-upstream":"far"}}'""")
    assert len(output.splitlines()) == 1 and "amqp://nobody:***@" in output

    def rows(command: str) -> Any:
        return json.loads(shell.run(f"rabbitmqctl {command} --formatter json"))

    expected = {"name": "s", "state": "running", "source_queue": "a", "destination_queue": "b"}
    assert wait_for(lambda: expected.items() <= rows("shovel_status")[0].items(), ANSWER_S_MAX)
    (link,) = wait_for(lambda: rows("federation_status --only-down"), ANSWER_S_MAX)
    assert (link["exchange"], link["status"]) == ("amq.fanout", "error") and "hush" not in str(link)
    for command in (f"restart_federation_link {link['id']}", "restart_shovel s", "delete_shovel s"):
        assert shell.run(f"rabbitmqctl -q {command}") == ""
    assert shell.run("rabbitmqctl delete_shovel s").endswith("[69]\n")


def test_node_with_a_cookie_stops_before_a_script_gives_up_joining(shell: Shell) -> None:
    shell.variables["RABBITMQ_ERLANG_COOKIE"] = "crumbs"
    output = shell.run(
        "rabbitmq-server -detached; rabbitmqctl stop_app && rabbitmqctl join_cluster rabbit@first; warren-ready"
    )
    assert "a script cannot make it join a cluster: list the nodes in" in output
    assert "nobody listens" in output


def test_node_that_a_script_cannot_join_to_a_cluster_stays_stopped(shell: Shell) -> None:
    output = shell.run(
        "rabbitmq-server -detached; rabbitmqctl stop_app; rabbitmqctl join_cluster rabbit@first; echo $?;"
        "rabbitmq-server -detached; echo $?; warren-ready"
    )
    assert output.count("a script cannot make it join rabbit@first: list the nodes in") == 2
    assert [line for line in output.splitlines() if line.isdecimal()] == ["70", "2"]
    assert "nobody listens" in output
