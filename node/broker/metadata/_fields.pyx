# cython: language_level=3
"""The compiled codec of fields. `fields_reference.py` specifies it, and gets all input that is unusual or invalid."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.unicode cimport PyUnicode_AsEncodedString, PyUnicode_DecodeUTF8
from libc.stdint cimport uint8_t, uint64_t
from libc.string cimport memcpy

from node.broker.metadata import fields_reference as reference

cdef enum:
    PACKED_BYTES_MAX = 4096


def pack_fields(str fields not None, values):
    cdef uint8_t[PACKED_BYTES_MAX] packed
    cdef Py_ssize_t at = 0, number = 0, size
    cdef Py_UCS4 shape
    if len(values) != len(fields):
        return reference.pack_fields(fields, values)
    for shape in fields:
        value = values[number]
        if at + 8 > PACKED_BYTES_MAX:
            break
        if shape == "Q":
            if not isinstance(value, int):
                break
            try:
                write_number(packed + at, value, 8)
            except OverflowError:
                break
            at += 8
        elif shape == "B":
            packed[at] = 1 if value else 0
            at += 1
        else:
            if shape == "s":
                if not isinstance(value, str):
                    break
                value = PyUnicode_AsEncodedString(value, "utf-8", "surrogateescape")
            if not isinstance(value, bytes) or at + 4 + PyBytes_GET_SIZE(value) > PACKED_BYTES_MAX:
                break
            size = PyBytes_GET_SIZE(value)
            write_number(packed + at, size, 4)
            memcpy(packed + at + 4, PyBytes_AS_STRING(value), size)
            at += 4 + size
        number += 1
    else:
        return PyBytes_FromStringAndSize(<char*> packed, at)
    return reference.pack_fields(fields, values)


def unpack_fields(str fields not None, data, Py_ssize_t offset):
    if not isinstance(data, bytes) or offset < 0:
        return reference.unpack_fields(fields, data, offset)
    cdef const uint8_t* raw = <const uint8_t*> PyBytes_AS_STRING(data)
    cdef Py_ssize_t at = offset, end = PyBytes_GET_SIZE(data), size
    cdef Py_UCS4 shape
    cdef list values = []
    for shape in fields:
        if shape == "Q":
            if end - at < 8:
                break
            values.append(read_number(raw + at, 8))
            at += 8
        elif shape == "B":
            if at >= end:
                break
            values.append(raw[at] == 1)
            at += 1
        else:
            if end - at < 4 or read_number(raw + at, 4) > <uint64_t> (end - at - 4):
                break
            size = read_number(raw + at, 4)
            if shape == "s":
                values.append(PyUnicode_DecodeUTF8(<char*> raw + at + 4, size, "surrogateescape"))
            else:
                values.append(PyBytes_FromStringAndSize(<char*> raw + at + 4, size))
            at += 4 + size
    else:
        return values
    return reference.unpack_fields(fields, data, offset)


cdef inline void write_number(uint8_t* target, uint64_t value, int size) noexcept:
    cdef int at
    for at in range(size):
        target[at] = <uint8_t> (value >> (8 * (size - 1 - at)))


cdef inline uint64_t read_number(const uint8_t* source, int size) noexcept:
    cdef uint64_t value = 0
    cdef int at
    for at in range(size):
        value = value << 8 | source[at]
    return value
