"""An endpoint for WebSockets, and the bytes that a client sends to it."""

from websockets.frames import Frame, Opcode

from node.config.settings import Config
from node.net.websocket.endpoint import Endpoint
from node.runtime.protocols.mqtt import web_endpoint


def endpoint(origins: str = "") -> Endpoint:
    return web_endpoint(Config(web_mqtt_origins=origins))


def request(*headers: str, path: str = "/ws", host: str = "localhost:15675", protocol: str = "mqtt") -> bytes:
    lines = [f"GET {path} HTTP/1.1", f"Host: {host}", "Upgrade: websocket", "Connection: Upgrade", *headers]
    lines += ["Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==", "Sec-WebSocket-Version: 13"]
    lines += [f"Sec-WebSocket-Protocol: {protocol}"] if protocol else []
    return "\r\n".join([*lines, "", ""]).encode()


def frame(payload: bytes, opcode: Opcode = Opcode.BINARY) -> bytes:
    return Frame(opcode, payload).serialize(mask=True)
