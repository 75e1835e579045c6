"""Plays the scenes in transcripts/, each on a new node. A scene begins with `== its name`.

    a> FRAME        the client `a` sends; see `parse`. Neighbouring lines are one write. `hangs up` closes its socket
    a< FRAME        its next frame has these headers (`-`: absent), and this body if one is given. `closed`: the end
    queues NAME...  the vhost has these queues, and no others. `*` is a wildcard, as in expected frames
    delete NAME     an operator deletes a queue

A client logs in with 1.2, unless it begins with CONNECT or STOMP. `$x` is the id of the last message with the body `x`,
and `&x` its reply-to. Each frame must be expected. Messages and other frames each keep their own order.
"""

import re
from fnmatch import fnmatchcase
from itertools import groupby
from pathlib import Path

import pytest

from node.broker.metadata import changes
from tests.contract.broker import VHOST, Broker
from tests.protocols.stomp.client import Client, assert_nothing_is_held, frame, parse

SCENES = {
    f"{file.stem}: {name}": [line for line in lines if line and not line.startswith("#")]
    for file in sorted(Path(__file__).with_name("transcripts").glob("*.txt"))
    for name, *lines in map(str.splitlines, file.read_text().split("== ")[1:])
}


class Scene:
    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._clients: dict[str, Client] = {}
        self._values: dict[str, str] = {}

    def play(self, lines: list[str]) -> None:
        topology = self._broker.cores[1].metadata.topology
        for word, group in groupby([line.partition(" ") for line in lines], lambda parts: parts[0]):
            texts = [text for _, _, text in group]
            if word.endswith(">"):
                self._send(word[:-1], texts)
            elif word.endswith("<"):
                for text in texts:
                    self._expect(word[:-1], text)
            elif word == "delete":
                self._broker.change(changes.delete_queue(0, topology.queue(VHOST, texts[0]).uid))
                self._broker.wait(1_500)
            else:
                assert word == "queues"
                names, patterns = sorted(queue.name for queue in topology.queues(VHOST)), texts[0].split()
                assert len(names) == len(patterns) and all(map(fnmatchcase, names, patterns)), names
        for name in list(self._clients):
            self._send(name, ["hangs up"])

    def _send(self, name: str, texts: list[str]) -> None:
        for each in self._clients.values():
            assert (each.frames, each.link.is_open) == ([], True), f"before {texts}"
        if name not in self._clients:
            new = Client(self._broker)
            self._clients[name] = new if texts[0].startswith(("CONNECT", "STOMP")) else new.log_in()
        lines = [re.sub(r"[$&]\w+", lambda match: self._values[match[0]], text) for text in texts]
        self._clients[name].link.send(b"".join([frame(line) for line in lines if line != "hangs up"]))
        if lines[-1] == "hangs up":
            self._clients.pop(name).link.hang_up()
        self._broker.wait(300)

    def _expect(self, name: str, text: str) -> None:
        frames = self._clients[name].frames
        if text == "closed":
            assert (frames, self._clients.pop(name).link.is_open) == ([], False)
            return
        command, headers, body = parse(text)
        got = next((each for each in frames if (each.command == "MESSAGE") == (command == "MESSAGE")), None)
        assert got and got.command == command and fnmatchcase(got.body, body or b"*"), (text, frames)
        assert all(fnmatchcase(got.headers.get(key, "-"), value) for key, value in headers.items()), (
            text,
            got,
        )
        frames.remove(got)
        for sign, header in (("$", "message-id"), ("&", "reply-to")):
            self._values[sign + got.body.decode()] = got.headers.get(header, "")


@pytest.mark.parametrize("name", SCENES)
def test_scene(broker: Broker, name: str) -> None:
    Scene(broker).play(SCENES[name])
    assert_nothing_is_held(broker)
