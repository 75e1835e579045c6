# The compiled `encoded.py` and `layout.py`, and the buffer through which all output goes.
#
# Memory safety rests on two rules. A `Value` points only at bytes that `checked_end` has passed, or at NULL_VALUE.
# Nothing is written but to space that `Buffer.take` has returned.

from cpython.ref cimport PyObject, Py_XDECREF

cdef extern from "Python.h":
    PyObject* new_bytes "PyBytes_FromStringAndSize"(const char* content, Py_ssize_t size) except NULL
    int resize_bytes "_PyBytes_Resize"(PyObject** only_reference, Py_ssize_t size) except -1

ctypedef const uint8_t* Value

cdef struct Span:
    const uint8_t* at  # NULL: there is none
    int64_t size

cdef enum:
    NULL_CODE = 0x40
    TRUE_CODE = 0x41
    FALSE_CODE = 0x42
    UBYTE = 0x50
    TIMESTAMP = 0x83
    UUID = 0x98
    BINARY = 0xA0
    STRING = 0xA1
    SYMBOL = 0xA3
    LIST32 = 0xD0
    MAP32 = 0xD1

    HEADER = 0x70
    ANNOTATIONS = 0x72
    PROPERTIES = 0x73
    APPLICATION_PROPERTIES = 0x74
    DATA = 0x75
    SEQUENCE = 0x76
    VALUE = 0x77
    FOOTER = 0x78

    NAMES_MAX = 128

cdef Value NULL_VALUE = b"\x40"
cdef Span NO_SPAN = Span(NULL, 0)
cdef int DEPTH_MAX = encoded.DEPTH_MAX
cdef int EMPTY_ELEMENTS_MAX = encoded.EMPTY_ELEMENTS_MAX
cdef int SECTIONS_MAX = layout.SECTIONS_MAX
cdef int[256] WIDTHS = [encoded.WIDTHS.get(number, -1) for number in range(256)]


@cython.final
cdef class Buffer:
    """Its space is a bytes object that nobody else sees before `finish`."""

    cdef PyObject* space
    cdef uint8_t* data
    cdef int64_t size
    cdef int64_t capacity

    def __cinit__(self):
        self.grow(2048)

    def __dealloc__(self):
        Py_XDECREF(self.space)

    cdef int grow(self, int64_t needed) except -1:
        cdef int64_t capacity = max(needed, 2 * self.capacity)
        cdef int64_t size = self.size
        self.size = self.capacity = 0  # a resize that fails frees the space
        if self.space == NULL:
            self.space = new_bytes(NULL, capacity)
        else:
            resize_bytes(&self.space, capacity)
        self.data, self.size, self.capacity = <uint8_t*> PyBytes_AS_STRING(<object> self.space), size, capacity
        return 0

    cdef inline int reserve(self, int64_t capacity) except -1:
        """Grow at once to about the size that is expected: each later step may copy all."""
        return self.grow(capacity) if capacity > self.capacity else 0

    cdef inline uint8_t* take(self, int64_t size) except NULL:
        """Space at the end. Pointers into the buffer are valid until the next call."""
        if self.size + size > self.capacity:
            self.grow(self.size + size)
        self.size += size
        return self.data + self.size - size

    cdef inline int put(self, const uint8_t* source, int64_t size) except -1:
        if size:
            memcpy(self.take(size), source, size)
        return 0

    cdef inline int octet(self, uint8_t number) except -1:
        self.take(1)[0] = number
        return 0

    cdef int number(self, uint8_t code, uint64_t number, int width) except -1:
        """A format code or tag, and `width` bytes of a number."""
        cdef uint8_t* at = self.take(1 + width)
        at[0] = code
        while width:
            at[width] = <uint8_t> number
            number >>= 8
            width -= 1
        return 0

    cdef int sized(self, uint8_t code, Span text) except -1:
        if text.size <= 0xFF:
            self.number(code, text.size, 1)
        else:
            self.number(code | 0x10, text.size, 4)
        return self.put(text.at, text.size)

    cdef bytes copy(self):
        return PyBytes_FromStringAndSize(<char*> self.data, self.size)

    cdef bytes finish(self):
        """The content without a copy, and without the spare space. This is the last use of the buffer."""
        cdef int64_t size = self.size
        self.size = self.capacity = 0
        resize_bytes(&self.space, size)
        cdef bytes content = <bytes> self.space
        Py_XDECREF(self.space)
        self.space = NULL
        return content


cdef inline Span span(const uint8_t* at, int64_t size) noexcept:
    return Span(at, size)


cdef inline Span literal(const char* text) noexcept:
    return span(<const uint8_t*> text, strlen(text))


cdef inline bint starts_with(Span text, const char* prefix) noexcept:
    return text.size >= <int64_t> strlen(prefix) and memcmp(text.at, prefix, strlen(prefix)) == 0


cdef inline bint equals(Span text, const char* other) noexcept:
    return text.size == <int64_t> strlen(other) and starts_with(text, other)


cdef inline bint are_equal(Span one, Span other) noexcept:
    return one.size == other.size and (one.size == 0 or memcmp(one.at, other.at, one.size) == 0)


cdef struct Names:
    int count
    Span[NAMES_MAX] names


cdef bint add_name(Names* seen, Span name) noexcept:
    """False: it is there already, or there are too many to search. Both are cases for the reference."""
    cdef int number
    if seen.count == NAMES_MAX:
        return False
    for number in range(seen.count):
        if are_equal(seen.names[number], name):
            return False
    seen.names[seen.count] = name
    seen.count += 1
    return True


cdef inline int64_t ascii_end(Span text, int64_t pos) noexcept:
    cdef uint64_t word
    while text.size - pos >= 8:
        memcpy(&word, text.at + pos, 8)
        if word & 0x8080808080808080ULL:
            break
        pos += 8
    while pos < text.size and text.at[pos] < 0x80:
        pos += 1
    return pos


cdef bint is_utf8(Span text) noexcept:
    """As Python decodes it: no overlong form, no surrogate, nothing above U+10FFFF."""
    cdef int64_t pos = ascii_end(text, 0)
    cdef int width, number
    cdef uint8_t lead, low, high
    while pos < text.size:
        lead = text.at[pos]
        width = 2 if lead < 0xE0 else 3 if lead < 0xF0 else 4
        if lead < 0xC2 or lead > 0xF4 or text.size - pos < width:
            return False
        low = 0xA0 if lead == 0xE0 else 0x90 if lead == 0xF0 else 0x80
        high = 0x9F if lead == 0xED else 0x8F if lead == 0xF4 else 0xBF
        for number in range(1, width):
            if not low <= text.at[pos + number] <= high:
                return False
            low, high = 0x80, 0xBF
        pos = ascii_end(text, pos + width)
    return True


cdef inline uint64_t get_number(const uint8_t* at, int width) noexcept:
    return at[0] if width == 1 else get32(at) if width == 4 else get64(at) if width == 8 else 0


cdef inline bint is_text(uint8_t code) noexcept:
    return code in (0xA1, 0xB1, 0xA3, 0xB3)


cdef inline bint is_binary(uint8_t code) noexcept:
    return code in (0xA0, 0xB0)


cdef inline bint is_uint(uint8_t code) noexcept:
    return code in (0x43, 0x52, 0x70)


cdef inline bint is_ulong(uint8_t code) noexcept:
    return code in (0x44, 0x53, 0x80)


# Checking. Each function returns an offset up to `end`, or -1 where its reference raises.

cdef inline int64_t checked_end(const uint8_t* data, int64_t pos, int64_t end, int depth) noexcept:
    pos = code_offset(data, pos, end, depth)
    return -1 if pos < 0 else content_end(data, data[pos], pos + 1, end, depth)


cdef int64_t code_offset(const uint8_t* data, int64_t pos, int64_t end, int depth) noexcept:
    while depth <= DEPTH_MAX and 0 <= pos < end and data[pos] == 0:
        depth += 1
        pos = checked_end(data, pos + 1, end, depth)
    return pos if depth <= DEPTH_MAX and 0 <= pos < end and WIDTHS[data[pos]] >= 0 else -1


cdef int64_t content_end(const uint8_t* data, uint8_t code, int64_t pos, int64_t end, int depth) noexcept:
    cdef int64_t after, start = pos + WIDTHS[code]
    if start > end or (code == 0x56 and data[pos] > 1):
        return -1
    if code < BINARY:
        return start
    after = start + <int64_t> get_number(data + pos, WIDTHS[code])
    if after > end or (is_text(code) and not is_utf8(span(data + start, after - start))):
        return -1
    return after if code < 0xC0 or elements_end(data, code, start, after, depth + 1) == after else -1


cdef int64_t elements_end(const uint8_t* data, uint8_t code, int64_t start, int64_t end, int depth) noexcept:
    cdef int64_t count, pos = start + WIDTHS[code]
    if pos > end:
        return -1
    count = get_number(data + start, WIDTHS[code])
    if code in (0xC1, 0xD1) and count & 1:
        return -1
    if code < 0xE0 or pos == end:
        while count and pos >= 0:
            pos = checked_end(data, pos, end, depth)
            count -= 1
        return pos
    pos = code_offset(data, pos, end, depth)
    if pos < 0:
        return -1
    code = data[pos]
    pos += 1
    if WIDTHS[code] == 0:
        return pos if count <= EMPTY_ELEMENTS_MAX else -1
    while count and pos >= 0:
        pos = content_end(data, code, pos, end, depth)
        count -= 1
    return pos


# Reading checked values

cdef inline uint64_t number_of(Value value) noexcept:
    """Also the size of a value that has one."""
    return get_number(value + 1, WIDTHS[value[0]])


cdef Value after_value(Value value) noexcept:
    while value[0] == 0:
        value = after_value(value + 1)
    return value + 1 + WIDTHS[value[0]] + (number_of(value) if value[0] >= BINARY else 0)


cdef inline Span content(Value value) noexcept:
    return span(value + 1 + WIDTHS[value[0]], number_of(value)) if value[0] >= BINARY else span(value + 1, 0)


cdef inline Span text_of(Value value) noexcept:
    return content(value) if is_text(value[0]) else NO_SPAN


cdef inline int flag_of(Value value) noexcept:
    """0 or 1; -1 if it is neither a boolean nor null."""
    if value[0] in (NULL_CODE, TRUE_CODE, FALSE_CODE):
        return value[0] == TRUE_CODE
    return value[1] if value[0] == 0x56 else -1


cdef inline Value first_element(Value value) noexcept:
    """Of a list, a map or null. Without elements, it is `after_value`."""
    return value + 1 + 2 * WIDTHS[value[0]]


cdef void read_fields(Value value, Value* fields, int count) noexcept:
    cdef Value each = first_element(value), end = after_value(value)
    cdef int number
    for number in range(count):
        fields[number] = each if each < end else NULL_VALUE
        if each < end:
            each = after_value(each)


# Sections

cdef struct Layout:
    Value header
    Value annotations
    Value properties
    Value application_properties
    int64_t original_at
    int64_t bare_at
    Span body  # of the record, unless there are several data sections
    int body_code
    int data_sections


cdef int section_code(Span data, int64_t pos, int64_t* value_at) except -1:
    """The descriptor of the section at `pos`, which is within the data. 0: it is no section."""
    cdef Value descriptor = data.at + pos + 1
    cdef Span name
    if data.size - pos > 3 and get16(data.at + pos) == 0x0053:  # a small number, as nearly all clients write it
        value_at[0] = pos + 3
        return descriptor[1] if HEADER <= descriptor[1] <= FOOTER else 0
    value_at[0] = checked_end(data.at, pos + 1, data.size, 0)
    if data.at[pos] != 0 or not 0 <= value_at[0] < data.size:
        return 0
    if descriptor[0] in (0xA3, 0xB3):
        name = content(descriptor)
        return layout.CODES_BY_NAME.get(name.at[:name.size], 0)
    return number_of(descriptor) if is_ulong(descriptor[0]) and HEADER <= number_of(descriptor) <= FOOTER else 0


cdef inline bint has_format(int section, uint8_t code) noexcept:
    if section == VALUE or code == NULL_CODE:
        return True
    if section in (HEADER, PROPERTIES, SEQUENCE):
        return code in (0x45, 0xC0, 0xD0)
    return is_binary(code) if section == DATA else code in (0xC1, 0xD1)


cdef bint read_layout(Span message, Layout* found, list sections) except -1:
    """Whether a message is valid. `sections`, unless None, gets what `find_sections` returns."""
    cdef int64_t pos = 0, value_at, end
    cdef int code, last = 0, count = 0
    cdef bint has_footer = False
    found.header = found.annotations = found.properties = found.application_properties = NULL_VALUE
    found.original_at = found.bare_at = message.size
    found.body = span(message.at + message.size, 0)
    found.body_code = found.data_sections = 0
    while pos < message.size and count < SECTIONS_MAX:
        code = section_code(message, pos, &value_at)
        end = checked_end(message.at, value_at, message.size, 0) if code else -1
        if end < 0 or not has_format(code, message.at[value_at]):
            break
        if code == FOOTER and not has_footer:
            has_footer, last = True, FOOTER if last >= DATA else APPLICATION_PROPERTIES
        elif (last < code < FOOTER and last < DATA) or (code == last and code in (DATA, SEQUENCE)):
            last = code
        else:
            break
        note_section(found, message, code, pos, message.at + value_at)
        if sections is not None:
            sections.append((code, pos, value_at, end))
        pos = end
        count += 1
    return pos == message.size


cdef inline void note_section(Layout* found, Span message, int code, int64_t pos, Value value) noexcept:
    if code >= ANNOTATIONS:
        found.original_at = min(found.original_at, pos)
    if code > ANNOTATIONS:
        found.bare_at = min(found.bare_at, pos)
    if code == HEADER:
        found.header = value
    elif code == ANNOTATIONS:
        found.annotations = value
    elif code == PROPERTIES:
        found.properties = value
    elif code == APPLICATION_PROPERTIES:
        found.application_properties = value
    elif DATA <= code <= VALUE and not found.body_code:
        found.body_code = code
        found.body = content(value) if code == DATA else span(message.at + pos, message.size - pos)
    found.data_sections += code == DATA


cdef inline int64_t compound_end(Span data, int64_t pos) noexcept:
    """The offset after the list or map at `pos`, by its size alone; -1 if that exceeds the data."""
    cdef int64_t end = pos + 1 + WIDTHS[data.at[pos]]
    if end <= data.size:
        end += <int64_t> number_of(data.at + pos)
    return end if end <= data.size else -1


cdef bint restore_body(Buffer out, Span original, Span body) except -1:
    cdef int64_t pos = 0, taken = 0, value_at, end, size
    cdef bint has_data = False
    cdef int code
    while pos < original.size:
        code = section_code(original, pos, &value_at)
        if code == DATA and is_binary(original.at[value_at]):
            end = value_at + 1 + WIDTHS[original.at[value_at]]
            if end > original.size:
                return False
            has_data, size = True, number_of(original.at + value_at)
        elif code and original.at[value_at] in (0xC0, 0xC1, LIST32, MAP32):
            end, size = compound_end(original, value_at), 0
        else:
            end, size = checked_end(original.at, value_at, original.size, 0) if code else -1, 0
        if end < 0 or size > body.size - taken:
            return False
        out.put(original.at + pos, end - pos)
        out.put(body.at + taken, size)
        pos, taken = end, taken + size
    out.put(body.at + taken, body.size - taken)
    return not has_data or taken == body.size
