"""Users, permissions and limits on a real cluster: in force on every node, and for the tools that people have."""

import shutil
import subprocess

import pika
import pika.exceptions
import pytest

from integration.clients.blocking import Client
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from node.cli.api_client import ApiClient

ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def url(node: Node) -> str:
    return f"http://guest:guest@{HOST}:{node.http}"


def add_user(node: Node, name: str) -> None:
    """The password is the name."""
    api = ApiClient(url(node))
    api.put("users", name, body={"password": name, "tags": ""})
    api.put("permissions", "/", name, body=ALL)


def client(node: Node, user: str) -> Client:
    """A connection that the node may close."""
    return Client(pika.ConnectionParameters(HOST, node.amqp, credentials=pika.PlainCredentials(user, user)))


def refusal_to_declare(connection: Client, queue: str) -> str:
    """The error that the client gets; "" if it may."""
    try:
        connection.channel().queue_declare(queue)
    except pika.exceptions.ChannelClosedByBroker as closed:
        return str(closed.reply_text)
    return ""


def test_change_is_in_force_on_every_node_for_open_connections(cluster: Cluster) -> None:
    first, second, third = cluster.nodes
    add_user(first, "anna")
    with client(second, "anna") as connection:
        assert refusal_to_declare(connection, "b1") == ""
        ApiClient(url(third)).put("permissions", "/", "anna", body={**ALL, "configure": "^a"})
        refusal = wait_for(lambda: refusal_to_declare(connection, "b1"), ANSWER_S_MAX)
        assert refusal == "ACCESS_REFUSED - access to queue 'b1' in vhost '/' refused for user 'anna'"
        channel = connection.channel()
        ApiClient(url(first)).delete("users", "anna")
        closed = channel.answers.get(timeout=ANSWER_S_MAX)
        assert closed.args == (320, "CONNECTION_FORCED - user 'anna' is deleted")


def test_limit_of_connections_counts_all_nodes(cluster: Cluster) -> None:
    first, second, third = cluster.nodes
    add_user(first, "mia")
    ApiClient(url(first)).put("user-limits", "mia", "max-connections", body={"value": 1})
    with client(second, "mia"):
        with pytest.raises(pika.exceptions.AMQPError) as refused, client(third, "mia"):
            pass
        assert "user connection limit (1) is reached" in repr(refused.value)
    with client(third, "mia"):
        pass


def test_node_that_was_down_has_the_changes_when_it_returns(cluster: Cluster) -> None:
    first, _, third = cluster.nodes
    add_user(first, "old")
    third.kill()
    add_user(first, "new")
    ApiClient(url(first)).delete("users", "old")
    cluster.restart(third)
    with client(third, "new") as connection:
        assert refusal_to_declare(connection, "n1") == ""
    with pytest.raises(pika.exceptions.AMQPError), client(third, "old"):
        pass


ADMINISTRATION = [
    ("declare vhost name=shop", "vhost declared"),
    ("declare user name=u password=p tags=monitoring", "user declared"),
    ("declare permission vhost=shop user=u configure=^u write=.* read=.*", "permission declared"),
    ("declare vhost_limit vhost=shop name=max-queues value=5", "vhost_limit declared"),
    ("list users name tags", "u\tmonitoring"),
    ("list vhosts name", "shop"),
    ("list permissions user vhost configure write read", "u\tshop\t^u\t.*\t.*"),
    ("list vhost_limits", '{"max-queues": 5}'),
    ("delete vhost_limit vhost=shop name=max-queues", "vhost_limit deleted"),
    ("delete permission vhost=shop user=u", "permission deleted"),
    ("delete user name=u", "user deleted"),
    ("delete vhost name=shop", "vhost deleted"),
]


@pytest.mark.skipif(shutil.which("rabbitmqadmin") is None, reason="rabbitmqadmin is not installed")
def test_rabbitmqadmin_changes_accounts(cluster: Cluster) -> None:
    """RabbitMQ's own tool, unchanged, with each of its commands for users and virtual hosts."""
    tool = ["rabbitmqadmin", "--host", HOST, "--port", str(cluster.nodes[0].http), "--format", "tsv"]
    for line, expected in ADMINISTRATION:
        done = subprocess.run(
            [*tool, *line.split()], capture_output=True, text=True, timeout=ANSWER_S_MAX, check=False
        )
        assert (done.returncode, done.stderr) == (0, ""), line
        assert expected in done.stdout, line
