"""Bytes that arrive in pieces, and are joined once, when they are complete. A growing buffer would copy them again."""

from typing import Final

type Piece = bytes | bytearray | memoryview

PIECE_BYTES_MIN: Final = 1024
"""A smaller piece is joined with its neighbours. So thousands of tiny ones do not become thousands of objects."""


def add_piece(pieces: list[Piece], data: Piece) -> None:
    if len(data) >= PIECE_BYTES_MIN:
        pieces.append(data)
    elif pieces and isinstance(pieces[-1], bytearray):
        pieces[-1] += data
    else:
        pieces.append(bytearray(data))
