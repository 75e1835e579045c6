# The compiled `from_record.py`. A function returns False to leave a record to the reference: a dead letter, or one
# with nested annotations, very many headers, or an original that cannot be trusted.

cdef uint8_t[256] CODES_BY_TAG = [field_values.CODES_BY_TAG.get(number, 0) for number in range(256)]
cdef const char* UPPER_HEX = b"0123456789ABCDEF"

cdef struct Stored:
    Span exchange
    Span routing_key
    Span[BASIC_COUNT] properties  # without their lengths
    Names headers  # the tagged value of each follows its name
    Span original
    Span body


cdef bint read_stored(const uint8_t* record, Stored* stored) noexcept:
    """Take apart a record that `record_end` has passed."""
    cdef const uint8_t* head = record + 8
    cdef int64_t head_bytes = get32(record), pos = address_size(head, head_bytes)
    cdef int number, flags
    cdef Span each
    if pos < 0 or header_kind(head + pos, head_bytes - pos) == MALFORMED:
        return False
    stored.exchange = span(head + 1, head[0])
    stored.routing_key = span(head + 2 + head[0], head[1 + head[0]])
    stored.body = span(head + head_bytes, get32(record + 4))
    flags = get16(head + pos + 12)
    head += pos + HEADER_BYTES_MIN
    for number in range(BASIC_COUNT):
        each = NO_SPAN
        if flags & 0x8000 >> number:
            if number == BASIC_HEADERS:
                each = span(head + 4, get32(head))
            elif number in (BASIC_DELIVERY_MODE, BASIC_PRIORITY, BASIC_TIMESTAMP):
                each = span(head, 8 if number == BASIC_TIMESTAMP else 1)
            else:
                each = span(head + 1, head[0])
            head = each.at + each.size
        stored.properties[number] = each
    return read_headers(stored, stored.properties[BASIC_HEADERS])


cdef bint read_headers(Stored* stored, Span table) noexcept:
    cdef int64_t pos = 0
    cdef Span name
    stored.headers.count = 0
    stored.original = NO_SPAN
    while pos < table.size:
        name = span(table.at + pos + 1, table.at[pos])
        if not add_name(&stored.headers, name) or equals(name, b"x-death"):
            return False
        if equals(name, b"x-amqp10") and name.at[name.size] == c"x":
            stored.original = longstr_of(name.at + name.size)
        pos = skip_value(table.at, pos + 1 + name.size, table.size, 1)
    return True


cdef inline Span longstr_of(const uint8_t* tagged) noexcept:
    return span(tagged + 5, get32(tagged + 1))


cdef bint write_message(Buffer out, Buffer scratch, Stored* stored, bint redelivered, uint32_t attempts) except -1:
    if not write_header(out, stored.properties, not (redelivered or attempts), attempts):
        return False
    cdef int64_t start = begin_section(out, ANNOTATIONS, MAP32)
    out.put(b"\xa3\x0ax-exchange", 12)
    put_text(out, stored.exchange)
    out.put(b"\xa3\x0dx-routing-key", 15)
    put_text(out, stored.routing_key)
    if stored.original.at != NULL:
        return write_restored(out, scratch, stored, start)
    return write_converted(out, stored, start)


cdef bint write_header(Buffer out, Span* properties, bint is_first, uint32_t attempts) except -1:
    cdef Span mode = properties[BASIC_DELIVERY_MODE], expiration = properties[BASIC_EXPIRATION]
    cdef int64_t pos, start = out.size
    cdef uint64_t ttl_ms = 0
    out.put(b"\x00\x53\x70\xc0\x00\x05", 6)
    out.octet(TRUE_CODE if mode.size and mode.at[0] == 2 else FALSE_CODE)
    if properties[BASIC_PRIORITY].size:
        out.number(UBYTE, properties[BASIC_PRIORITY].at[0], 1)
    else:
        out.octet(NULL_CODE)
    if expiration.at == NULL:
        out.octet(NULL_CODE)
    elif is_plain_expiration(expiration.at - 1, 0, 1 + expiration.size):
        for pos in range(expiration.size):
            ttl_ms = 10 * ttl_ms + expiration.at[pos] - c"0"
        out.number(0x70, min(ttl_ms, 0xFFFFFFFFULL), 4)
    else:
        return False
    out.octet(TRUE_CODE if is_first else FALSE_CODE)
    out.number(0x70, attempts, 4)
    out.data[start + 4] = out.size - start - 5
    return True


cdef int64_t begin_section(Buffer out, uint8_t descriptor, uint8_t code) except -1:
    out.number(0, 0x5300 | descriptor, 2)
    out.number(code, 0, 8)
    return out.size - 12


cdef void end_section(Buffer out, int64_t start, int64_t count) noexcept:
    """A section without elements is taken back."""
    put32(out.data + start + 4, out.size - start - 8)
    put32(out.data + start + 8, count)
    if not count:
        out.size = start


cdef bint write_restored(Buffer out, Buffer scratch, Stored* stored, int64_t start) except -1:
    """The rest of the annotations that begin at `start`, and the bare message."""
    cdef Layout sections
    cdef Value[2] fields
    cdef Span name
    cdef int64_t count = 2
    cdef int number
    scratch.size = 0
    if not restore_body(scratch, stored.original, stored.body):
        return False
    if not read_layout(span(scratch.data, scratch.size), &sections, None):
        return False
    read_fields(sections.properties, fields, 2)
    if fields[USER_ID][0] not in (NULL_CODE, BINARY):
        return False
    if not are_equal(content(fields[USER_ID]), stored.properties[BASIC_USER_ID]):
        return False
    for number in range(stored.headers.count):
        name = stored.headers.names[number]
        if is_broker_header(name) and is_ascii(name):
            count += 1
            if not write_entry(out, SYMBOL, name):
                return False
    cdef Value after, key = first_element(sections.annotations), end = after_value(sections.annotations)
    while key < end:
        name, after = text_of(key), after_value(after_value(key))
        if not is_route(name) and not is_broker_header(name):
            count += 1
            out.put(key, after - key)
        key = after
    end_section(out, start, 2 * count)
    out.put(scratch.data + sections.bare_at, scratch.size - sections.bare_at)
    return True


cdef bint is_broker_header(Span name) noexcept:
    return (
        equals(name, b"x-stream-offset")
        or equals(name, b"x-delivery-count")
        or equals(name, b"x-acquired-count")
        or equals(name, b"x-dedup-stamp")
        or equals(name, b"x-delay")
        or equals(name, b"x-death")
        or equals(name, b"x-received-from")
        or equals(name, b"x-shovelled")
        or equals(name, b"x-shovelled-timestamp")
        or equals(name, b"x-original-exchange")
        or equals(name, b"x-original-routing-key")
        or equals(name, b"x-original-stream-offset")
        or starts_with(name, b"x-first-death-")
        or starts_with(name, b"x-last-death-")
    )


cdef bint write_converted(Buffer out, Stored* stored, int64_t start) except -1:
    """As `write_restored`, for a record without an original."""
    cdef Span name, kind = stored.properties[BASIC_TYPE]
    cdef int64_t count = 2
    cdef int number
    for number in range(stored.headers.count):
        name = stored.headers.names[number]
        if equals(name, b"x-amqp10"):
            continue
        if needs_reference(name):
            return False
        if starts_with(name, b"x-") and is_ascii(name) and not starts_with(name, b"x-mqtt-") and not is_route(name):
            count += 1
            if not write_entry(out, SYMBOL, name):
                return False
    if kind.at != NULL:
        count += 1
        out.put(b"\xa3\x0cx-basic-type", 14)
        put_text(out, kind)
    end_section(out, start, 2 * count)
    write_fields(out, stored.properties)
    start, count = begin_section(out, APPLICATION_PROPERTIES, MAP32), 0
    for number in range(stored.headers.count):
        name = stored.headers.names[number]
        if not starts_with(name, b"x-") and name.at[name.size] not in b"AF" and is_utf8(name):
            count += 1
            if not write_entry(out, STRING, name):
                return False
    end_section(out, start, 2 * count)
    out.put(b"\x00\x53\x75", 3)
    out.sized(BINARY, stored.body)
    return not equals(kind, b"amqp-1.0")


cdef bint needs_reference(Span name) noexcept:
    cdef const uint8_t* tagged = name.at + name.size
    if equals(name, b"x-correlation-id"):
        return tagged[0] != c"S" or longstr_of(tagged).size > SHORTSTR_BYTES_MAX or not is_string(longstr_of(tagged))
    return equals(name, b"CC") or equals(name, b"x-reply-to-topic") or equals(name, b"x-basic-type")


cdef bint write_entry(Buffer out, uint8_t key_code, Span name) except -1:
    cdef const uint8_t* tagged = name.at + name.size
    cdef uint8_t code = CODES_BY_TAG[tagged[0]]
    out.sized(key_code, name)
    if code:
        out.octet(code)
        out.put(tagged + 1, WIDTHS[code])
    elif tagged[0] == c"S":
        put_text(out, longstr_of(tagged))
    elif tagged[0] == c"x":
        out.sized(BINARY, longstr_of(tagged))
    elif tagged[0] == c"t":
        out.octet(TRUE_CODE if tagged[1] else FALSE_CODE)
    else:
        return tagged[0] == c"T" and put_timestamp(out, tagged + 1)
    return True


cdef int write_fields(Buffer out, Span* properties) except -1:
    """The section properties, unless all its fields are null."""
    cdef int64_t start = begin_section(out, PROPERTIES, LIST32), first = out.size
    put_id(out, properties[BASIC_MESSAGE_ID])
    put_or_null(out, BINARY, properties[BASIC_USER_ID])
    out.put(b"\x40\x40", 2)
    put_reply_address(out, properties[BASIC_REPLY_TO])
    put_id(out, properties[BASIC_CORRELATION_ID])
    put_or_null(out, SYMBOL, properties[BASIC_CONTENT_TYPE])
    put_or_null(out, SYMBOL, properties[BASIC_CONTENT_ENCODING])
    out.octet(NULL_CODE)
    if not (properties[BASIC_TIMESTAMP].size and put_timestamp(out, properties[BASIC_TIMESTAMP].at)):
        out.octet(NULL_CODE)
    put_or_null(out, STRING, properties[BASIC_APP_ID])
    end_section(out, start, FIELD_COUNT if out.size - first > FIELD_COUNT else 0)
    return 0


cdef inline bint is_ascii(Span text) noexcept:
    return ascii_end(text, 0) == text.size


cdef inline bint is_string(Span text) noexcept:
    return memchr(text.at, 0, text.size) == NULL and is_utf8(text)


cdef int put_text(Buffer out, Span text) except -1:
    return out.sized(STRING if is_string(text) else BINARY, text)


cdef int put_or_null(Buffer out, uint8_t code, Span text) except -1:
    if text.at == NULL or (code == SYMBOL and not is_ascii(text)) or (code == STRING and not is_utf8(text)):
        return out.octet(NULL_CODE)
    return out.sized(code, text)


cdef bint put_timestamp(Buffer out, const uint8_t* seconds) except -1:
    if get64(seconds) >> 53:
        return False
    out.number(TIMESTAMP, get64(seconds) * 1000, 8)
    return True


cdef int put_id(Buffer out, Span text) except -1:
    cdef uint8_t[17] value
    cdef uint8_t[URN_BYTES] again
    cdef int number, pos = 9
    if text.at == NULL:
        return out.octet(NULL_CODE)
    if text.size == URN_BYTES:
        value[0] = UUID
        for number in range(16):
            pos += number in (4, 6, 8, 10)
            value[1 + number] = 16 * hex_digit(text.at[pos]) + hex_digit(text.at[pos + 1])
            pos += 2
        if are_equal(id_text(value, again), text):
            return out.put(value, 17)
    return put_text(out, text)


cdef int put_reply_address(Buffer out, Span queue) except -1:
    """`queue` is a shortstr."""
    cdef uint8_t[8 + 3 * SHORTSTR_BYTES_MAX] text
    cdef uint8_t letter
    cdef int64_t pos, size = 8
    if queue.at == NULL:
        return out.octet(NULL_CODE)
    memcpy(text, b"/queues/", 8)
    for pos in range(queue.size):
        letter = queue.at[pos]
        if Py_ISALNUM(letter) or letter in b"_.-~":
            text[size] = letter
            size += 1
        else:
            text[size], text[size + 1], text[size + 2] = c"%", UPPER_HEX[letter >> 4], UPPER_HEX[letter & 15]
            size += 3
    return out.sized(STRING, span(text, size))
