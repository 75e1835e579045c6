"""Seeded messages, records and frames in every encoding, rich in the names and sizes at which the mapping branches."""

from random import Random

from node.message.content_header import with_header_fields
from node.message.field_types import encode_longstr
from node.message.properties import BasicProperties, encode_header
from node.message.records import Record, stored_form
from node.protocols.amqp10.wire import encoded, layout
from node.protocols.amqp10.wire.encoded import BINARY, FALSE, NULL, STRING, SYMBOL, TRUE, WIDTHS

NAMES = (
    *b"a b c d x-a x-b x-c CC BCC x-cc x-amqp10 x-delay x-dedup-id x-deliver-at x-exchange x-routing-key".split(),
    b"x-opt-delivery-time",
    *b"x-death x-opt-deaths x-first-death-queue x-last-death-reason x-stream-offset x-delivery-count".split(),
    b"x-acquired-count",
    *b"x-basic-type x-basic-x x-message-id x-correlation-id x-reply-to-topic x-mqtt-qos x-opt-jms-dest".split(),
    *b"x-received-from x-shovelled x-shovelled-timestamp x-original-exchange x-original-routing-key".split(),
    b"x-original-stream-offset",
    *(b"", "é".encode(), "x-é".encode(), "x-last-death-é".encode(), b"n" * 255, b"n" * 256),
)
TEXTS = (
    *(b"", b"text", b"a\0b", "é€😀".encode(), b"t" * 255, b"t" * 256, b"amqp-1.0", b"amq.rabbitmq.reply-to"),
    *(
        b"/queues/a%2Fb%2f%zz%4",
        b"/queues/%ff",
        b"/queues/" + b"%41" * 255,
        b"/queues/" + b"q" * 256,
        b"/queues/",
    ),
    *(b"urn:uuid:01234567-89ab-cdef-0123-456789abcdef", b"urn:uuid:01234567-89ab-cdef-0123-456789abcdeg"),
)
NOT_UTF8 = (b"\xff", b"\xc0\x80", b"\xe0\x9f\x80", b"\xed\xa0\x80", b"\xf4\x90\x80\x80", b"12345678\xe2\x82")
_FIXED = [code for code in WIDTHS if code < BINARY and code not in (0x56, 0x73)]
_SECTION_NAMES = {code: name for name, code in layout.CODES_BY_NAME.items()}
_TAG_WIDTHS = dict(zip(b"VtbBsuIifDlLdT", (0, 1, 1, 1, 2, 2, 4, 4, 4, 5, 8, 8, 8, 8), strict=True))


class Generator(Random):
    def message(self) -> tuple[bytes, bytes]:
        """A valid message: what the broker may change, and the rest."""
        header = [
            self.flag(),
            self.choice((NULL, b"\x50\x09")),
            self.choice((NULL, self.uint(self.randrange(3)))),
        ]
        fields = [
            self.choice((NULL, self.sized(STRING, self.choice(TEXTS)), self.value())) for _ in range(14)
        ]
        fields[1] = self.choice((NULL, NULL, NULL, self.sized(BINARY, self.choice((b"", b"guest")))))
        front = [
            self.section(layout.HEADER, self.compound(0xC0, header[: self.randrange(4)])),
            self.section(layout.DELIVERY_ANNOTATIONS, self.entries(SYMBOL)),
            self.section(layout.ANNOTATIONS, self.entries(SYMBOL)),
        ]
        bare = [
            self.section(layout.PROPERTIES, self.compound(0xC0, fields[: self.randrange(15)])),
            self.section(layout.APPLICATION_PROPERTIES, self.entries(STRING)),
            *self.sample([self.body(), self.section(layout.FOOTER, self.entries(SYMBOL))], 2),
        ]
        return self.some(front), self.some(bare)

    def some(self, parts: list[bytes]) -> bytes:
        return b"".join(part for part in parts if self.random() < 0.65)

    def body(self) -> bytes:
        data = [
            self.section(layout.DATA, self.sized(BINARY, self.choice(TEXTS + NOT_UTF8))) for _ in range(2)
        ]
        sequence = self.section(layout.SEQUENCE, self.compound(0xC0, [self.value()]))
        rare = self.choice((b"".join(data), 2 * sequence, self.section(layout.DATA, NULL)))
        return self.choice((*data, self.section(layout.VALUE, self.value()), rare))

    def section(self, code: int, value: bytes) -> bytes:
        descriptors = (
            bytes((0x53, code)),
            b"\x80" + code.to_bytes(8),
            self.sized(SYMBOL, _SECTION_NAMES[code]),
        )
        return b"\0" + self.choices(descriptors, (8, 1, 1))[0] + value

    def entries(self, key_code: int) -> bytes:
        names = self.sample(NAMES, self.randrange(4))
        return self.compound(
            0xC1, [each for name in names for each in (self.sized(key_code, name), self.value())]
        )

    def value(self) -> bytes:
        code = self.choice(_FIXED)
        match self.randrange(40):
            case 0:
                return self.entries(STRING)
            case 1:
                return self.compound(0xC0, [self.value() for _ in range(self.randrange(3))])
            case 2:
                return encoded.array_of(code.to_bytes(), [self.number(WIDTHS[code]) for _ in range(2)])
            case 3:
                return encoded.described(1, self.value())
            case kind if kind < 16:
                return self.sized(self.choice((STRING, SYMBOL, BINARY)), self.choice(TEXTS))
            case kind:
                return self.flag() if kind < 18 else code.to_bytes() + self.number(WIDTHS[code])

    def number(self, width: int) -> bytes:
        return self.choice(
            (self.randbytes(width), b"\xff" * width, self.randbytes(width // 2).rjust(width, b"\0"))
        )

    def flag(self) -> bytes:
        return self.choice(list(encoded.NULLABLE_BOOLEANS))

    def uint(self, number: int) -> bytes:
        short = bytes((0x52, number & 0xFF)) if number else b"\x43"
        return short if number < 256 and self.random() < 0.7 else encoded.uint(number)

    def sized(self, code: int, data: bytes) -> bytes:
        return (
            encoded.encode_sized(code, data)
            if self.random() < 0.8
            else (code | 0x10).to_bytes() + encode_longstr(data)
        )

    def compound(self, code: int, values: list[bytes]) -> bytes:
        if sum(map(len, values)) < 255 and self.random() < 0.5:
            return code.to_bytes() + encoded.short_list_of(values)[1:]
        return (code | 0x10).to_bytes() + encoded.list_of(values)[1:]

    def record(self) -> bytes:
        """What a publisher of AMQP 0-9-1 may have stored."""
        properties = BasicProperties(
            delivery_mode=self.choice((None, 1, 2)),
            priority=self.choice((None, 0, 255)),
            expiration=self.choice((None, None, "0", "1500", "99999999999", "+5")),
            timestamp=self.choice((None, None, 1_700_000_000, (1 << 64) - 1)),
            type=self.choice((None, None, None, self.shortstr(), "amqp-1.0")),
        )
        texts = (
            "content_type",
            "content_encoding",
            "correlation_id",
            "reply_to",
            "message_id",
            "user_id",
            "app_id",
        )
        for name in self.sample(texts, self.randrange(4)):
            setattr(properties, name, self.shortstr())
        body = self.choice((self.body(), self.damaged(self.body())))
        header = with_header_fields(encode_header(len(body), properties), self.headers())
        return stored_form(Record(self.shortstr(), self.shortstr(), header, body))

    def shortstr(self) -> str:
        return self.choice(TEXTS + NOT_UTF8)[:255].decode(errors="surrogateescape")

    def headers(self) -> list[tuple[bytes, bytes]]:
        return [
            (name[:255], self.tagged()) for name in self.choices(NAMES + NOT_UTF8[:2], k=self.randrange(4))
        ]

    def tagged(self) -> bytes:
        tag = self.choice(b"SSSSSxxAF" + bytes(_TAG_WIDTHS)).to_bytes()
        if tag == b"F":
            return tag + encode_longstr(
                b"".join(len(name).to_bytes() + name + each for name, each in self.headers())
            )
        if tag in b"SxA":
            return tag + encode_longstr(self.tagged() if tag == b"A" else self.choice(TEXTS + NOT_UTF8))
        return tag + self.number(_TAG_WIDTHS[tag[0]])

    def frames(self) -> bytes:
        """Transfers and dispositions, of which most can be joined."""
        frames, first, is_transfer = [], self.choice((0, 250, (1 << 32) - 3)), self.random() < 0.5
        for number in range(first, first + 8):
            delivery_id = self.uint(number & 0xFFFFFFFF)
            is_transfer ^= self.random() < 0.1
            if is_transfer:
                fields = [self.uint(1), delivery_id, self.sized(BINARY, b"tag"), self.uint(0), FALSE]
                fields += [NULL] * self.randrange(7)
            else:
                state = encoded.described(0x24, self.choice((b"\x45", self.compound(0xC0, []))))
                fields = [TRUE, delivery_id, self.choice((NULL, delivery_id)), TRUE, state]
            if self.random() < 0.3:
                fields[self.randrange(len(fields))] = self.choice((self.value(), self.flag(), self.uint(2)))
            body = (
                encoded.described(0x15 - is_transfer, self.compound(0xC0, fields)) + b"payload" * is_transfer
            )
            frames.append((8 + len(body)).to_bytes(4) + bytes((2, 0, 0, self.random() < 0.05)) + body)
        return b"".join(frames)

    def damaged(self, data: bytes) -> bytes:
        at = self.randrange(len(data) + 1)
        other = self.choice(
            (self.randbytes(1), self.choice((0, 1, *WIDTHS)).to_bytes(), self.choice(NOT_UTF8))
        )
        replaced = data[:at] + other + data[at + len(other) :]
        return self.choice((replaced, replaced, replaced, data[:at], data[:at] + data[at + 1 :], data + data))
