"""A client's side of STOMP's frames, which shares no code with the node's. It reads strictly."""

import re
from collections.abc import Mapping
from typing import NamedTuple

_OF_1_1 = {"\\": "\\\\", "\n": "\\n", ":": "\\c"}
ESCAPES = {"1.0": {}, "1.1": _OF_1_1, "1.2": _OF_1_1 | {"\r": "\\r"}}


class Frame(NamedTuple):
    command: str
    headers: dict[str, str]
    body: bytes


def encode(command: str, headers: Mapping[str, object], body: bytes = b"", version: str = "1.2") -> bytes:
    table = str.maketrans({} if command == "CONNECT" else ESCAPES[version])
    lines = [f"{name.translate(table)}:{str(value).translate(table)}\n" for name, value in headers.items()]
    return f"{command}\n{''.join(lines)}\n".encode(errors="surrogateescape") + body + b"\0"


class Decoder:
    def __init__(self, version: str = "1.2") -> None:
        self._version = version
        self._input = b""

    def feed(self, data: bytes) -> list[Frame]:
        self._input += data
        frames = []
        while True:
            head, blank, rest = self._input.lstrip(b"\n").partition(b"\n\n")
            if not blank:
                return frames
            assert b"\0" not in head
            command, *lines = head.decode().split("\n")
            assert command in ("CONNECTED", "MESSAGE", "RECEIPT", "ERROR")
            headers = dict(map(self._unescape, line.split(":", 1)) for line in lines)
            assert len(headers) == len(lines)
            size = int(headers.get("content-length", 0))
            if len(rest) <= size:
                return frames
            assert rest[size] == 0
            frames.append(Frame(command, headers, rest[:size]))
            self._input = rest[size + 1 :]

    def _unescape(self, text: str) -> str:
        plain = {escaped: char for char, escaped in ESCAPES[self._version].items()}
        assert not any(char in text for char in plain.values() if char != "\\")
        return re.sub(r"\\.?", lambda match: plain[match[0]], text) if plain else text
