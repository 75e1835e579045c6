"""Encodes the fields of commands and rows: the compiled loops if they were built, else `fields_reference.py`."""

from typing import TYPE_CHECKING

from node.broker.metadata.fields_reference import pack_fields, unpack_fields

COMPILED = True
if not TYPE_CHECKING:
    try:
        from node.broker.metadata._fields import pack_fields, unpack_fields
    except ImportError:  # installed without a compiler
        COMPILED = False

__all__ = ["COMPILED", "pack_fields", "unpack_fields"]
