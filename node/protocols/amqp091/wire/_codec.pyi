from node.protocols.amqp091.wire.scan_items import Item

def scan(data: bytes, frame_max: int, run_bytes_max: int) -> tuple[list[Item], int]: ...
def content_frames(
    data: bytes,
    offset: int,
    count: int,
    channel: int,
    head: bytes,
    first_tag: int,
    flags: bytes,
    tail: bytes,
    frame_max: int,
) -> tuple[bytes, int]: ...
