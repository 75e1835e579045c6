"""The programs of examples/tutorials/, unchanged on Warren and on RabbitMQ, in both languages and across them.

On Warren, one program connects to the first node and its partner to the last.
"""

from collections.abc import Iterator

import pytest

from bench.rabbitmq import Missing
from integration.differential.brokers import rabbitmq
from integration.examples.programs import (
    LANGUAGES,
    Watched,
    crossed,
    delete_queues,
    install_modules,
    run,
    twice,
)
from integration.harness import Cluster, temporary_directory


@pytest.fixture(scope="module", params=["warren", "rabbitmq"])
def urls(request: pytest.FixtureRequest) -> Iterator[tuple[str, str]]:
    """Where the two programs of a tutorial connect."""
    if request.param != "rabbitmq":
        with temporary_directory() as directory, Cluster(directory) as cluster:
            yield cluster.nodes[0].url, cluster.nodes[-1].url
        return
    try:
        with rabbitmq() as (host, port):
            url = f"amqp://guest:guest@{host}:{port}/%2F"
            yield url, url
    except Missing as error:
        pytest.skip(str(error))


@pytest.fixture(scope="module", autouse=True)
def modules() -> None:
    """Both languages have their library."""
    install_modules()


@pytest.fixture(autouse=True)
def without_queues(urls: tuple[str, str]) -> None:
    delete_queues(urls[0], "hello", "work", "steps")


@crossed
def test_hello(urls: tuple[str, str], source: str, target: str) -> None:
    """1: a text goes through a queue, whether somebody waits already or not."""
    first, last = urls
    for _ in twice(first, "hello"):
        assert run(first, f"tutorials/hello_send.{source}", "안녕") == "sent 안녕"
        with Watched(last, f"tutorials/hello_receive.{target}") as receiver:
            assert receiver.first == "waiting"
            assert receiver.line() == "received 안녕"
            run(first, f"tutorials/hello_send.{source}", "and another")
            assert receiver.line() == "received and another"
            assert receiver.is_silent()


@crossed
def test_task_goes_to_the_free_worker(urls: tuple[str, str], source: str, target: str) -> None:
    """2: while a worker has a long task, the other does all the short ones."""
    first, last = urls
    for _ in twice(first, "work"):
        assert run(first, f"tutorials/work_send.{source}", "long" + 30 * ".") == "sent 1"
        with Watched(first, f"tutorials/work_worker.{target}") as long:
            assert {long.first, long.line()} == {"ready", "begins long" + 30 * "."}
            # Its task must last longer than it takes to start two programs.
            with long.paused(), Watched(last, f"tutorials/work_worker.{target}") as free:
                assert free.first == "ready"
                assert run(first, f"tutorials/work_send.{source}", "a.", "b.", "c.") == "sent 3"
                wanted = [f"{does} {task}." for task in "abc" for does in ("begins", "done")]
                assert [free.line() for _ in wanted] == wanted
            assert long.line() == "done long" + 30 * "."


@crossed
def test_work_of_a_dead_worker_is_done_by_another(urls: tuple[str, str], source: str, target: str) -> None:
    """2: what was not acked goes to another worker, marked as redelivered."""
    first, last = urls
    for _ in twice(first, "work"):
        run(first, f"tutorials/work_send.{source}", "heavy..........")
        with Watched(first, f"tutorials/work_worker.{target}") as doomed:
            assert {doomed.first, doomed.line()} == {"ready", "begins heavy.........."}
        with Watched(last, f"tutorials/work_worker.{target}") as survivor:
            assert {survivor.first, survivor.line()} == {"ready", "again heavy.........."}
            assert survivor.line() == "done heavy.........."


@crossed
def test_fanout_reaches_every_subscriber(urls: tuple[str, str], source: str, target: str) -> None:
    """3: a subscriber gets everything from the moment it binds; without subscribers a message is dropped."""
    first, last = urls
    for _ in twice(first):
        assert run(first, f"tutorials/fanout_publish.{source}", "too early") == "published too early"
        with (
            Watched(first, f"tutorials/fanout_subscribe.{target}") as one,
            Watched(last, f"tutorials/fanout_subscribe.{target}") as other,
        ):
            assert one.first == other.first == "listening"
            run(first, f"tutorials/fanout_publish.{source}", "토끼")
            assert one.line() == other.line() == "received 토끼"


@crossed
def test_direct_routes_by_key(urls: tuple[str, str], source: str, target: str) -> None:
    """4: a direct exchange; one listener may ask for several words, and several for one."""
    first, last = urls
    for _ in twice(first):
        with (
            Watched(last, f"tutorials/direct_subscribe.{target}", "rain", "snow") as wet,
            Watched(first, f"tutorials/direct_subscribe.{target}", "snow") as cold,
        ):
            assert wet.first == cold.first == "listening"
            for word in ("rain", "sun", "snow"):
                assert (
                    run(first, f"tutorials/direct_publish.{source}", word, "today")
                    == f"published {word}: today"
                )
            assert [wet.line(), wet.line()] == ["received rain: today", "received snow: today"]
            assert cold.line() == "received snow: today"
            assert wet.is_silent()


@crossed
def test_topic_routes_by_pattern(urls: tuple[str, str], source: str, target: str) -> None:
    """5: * is one word, # any number; two patterns of one listener that fit bring one copy."""
    first, last = urls
    for _ in twice(first):
        with (
            Watched(last, f"tutorials/topic_subscribe.{target}", "garden.#", "*.*.rain") as garden,
            Watched(first, f"tutorials/topic_subscribe.{target}", "*.north.*") as north,
        ):
            assert garden.first == north.first == "listening"
            for key in ("garden", "garden.north.rain", "roof.rain", "roof.north.wind"):
                run(first, f"tutorials/topic_publish.{source}", key, "now")
            assert [garden.line(), garden.line()] == [
                "received garden: now",
                "received garden.north.rain: now",
            ]
            assert [north.line(), north.line()] == [
                "received garden.north.rain: now",
                "received roof.north.wind: now",
            ]
            assert garden.is_silent()


@crossed
@pytest.mark.parametrize("direct", [(), ("--direct",)], ids=["queue", "direct"])
def test_requests_are_answered(
    urls: tuple[str, str], source: str, target: str, direct: tuple[str, ...]
) -> None:
    """6: each answer finds its question, through a queue of its own or directly."""
    first, last = urls
    for _ in twice(first, "steps"):
        with Watched(last, f"tutorials/rpc_server.{target}") as server:
            assert server.first == "answering"
            output = run(first, f"tutorials/rpc_client.{source}", *direct, "27", "1", "97")
            assert output.splitlines() == ["27 takes 111 steps", "1 takes 0 steps", "97 takes 118 steps"]


@pytest.mark.parametrize("source", LANGUAGES)
def test_messages_are_confirmed(urls: tuple[str, str], source: str) -> None:
    """7: three ways to wait for confirms, and a message that comes back."""
    for _ in twice(urls[0]):
        assert run(urls[0], f"tutorials/confirms.{source}", "25").splitlines() == [
            "one by one: 25 confirmed",
            "in batches: 25 confirmed",
            "as they come: 25 confirmed",
            "the queue holds 75",
            "came back: NO_ROUTE",
        ]
