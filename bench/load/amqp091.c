/* Traffic over AMQP 0-9-1, and the frames of a publish for the other jobs too. */
#include "traffic.h"

#include <string.h>

enum { CONTENT_TYPE = 1 << 15, HEADERS = 1 << 13, DELIVERY_MODE = 1 << 12, PRIORITY = 1 << 11 };
enum { EXPIRATION = 1 << 8, MESSAGE_ID = 1 << 7, TIMESTAMP = 1 << 6, TYPE = 1 << 5 };
enum { PERSISTENT = 2 };

static void open_producer(Producer *self, int host) {
    self->conn = dial(host);
    if (settings.window > 0) select_confirms(self->conn);
}

static void put_headers(Conn *into, const Content *content) {
    size_t table = into->out_end;
    put32(into, 0);
    put_text(into, "traceparent", content->traceparent);
    put_text(into, "tenant", content->tenant);
    set32(into->out + table, (uint32_t)(into->out_end - table - 4));
}

static void put_properties(Conn *into, const Content *content) {
    char text[TEXT_BYTES];
    put16(into, (settings.headers ? CONTENT_TYPE | HEADERS | MESSAGE_ID | TIMESTAMP | TYPE : 0) |
                    DELIVERY_MODE | (settings.priorities > 0 ? PRIORITY : 0) |
                    (settings.expiration > 0 ? EXPIRATION : 0));
    if (settings.headers) {
        put_short(into, MEDIA_TYPE);
        put_headers(into, content);
    }
    put8(into, PERSISTENT);
    if (settings.priorities > 0) put8(into, (unsigned)(content->sequence % (uint64_t)(settings.priorities + 1)));
    if (settings.expiration > 0) {
        snprintf(text, sizeof text, "%d", settings.expiration + (int)(mix(content->id) % (uint64_t)(settings.expiration_spread + 1)));
        put_short(into, text);
    }
    if (settings.headers) {
        put_short(into, content->message_id);
        put64(into, content->time_s);
        put_short(into, MESSAGE_TYPE);
    }
}

/* The method, and the content header up to its properties. Returns the start of that frame, for `put_body`. */
static size_t open_publish(Conn *into, const char *exchange, const char *key) {
    size_t start = method_open(into, 1, 60, 40);
    put16(into, 0);
    put_short(into, exchange);
    put_short(into, key);
    put8(into, 0);
    frame_close(into, start);
    start = frame_open(into, FRAME_HEADER, 1);
    put16(into, 60);
    put16(into, 0);
    put64(into, (uint64_t)settings.size);
    return start;
}

/* Closes the content header. Returns where the body begins. */
static size_t put_body(Conn *into, size_t header, const uint8_t *body) {
    frame_close(into, header);
    size_t size = (size_t)settings.size, part_max = into->frame_bytes_max - FRAME_OVERHEAD, first = 0;
    for (size_t at = 0; at < size; at += part_max) {
        size_t start = frame_open(into, FRAME_BODY, 1);
        if (at == 0) first = start;
        put(into, body + at, size - at < part_max ? size - at : part_max);
        frame_close(into, start);
    }
    return first;
}

void put_basic_publish(Conn *conn, const char *exchange, const char *key, const uint8_t *body, bool is_persistent) {
    size_t header = open_publish(conn, exchange, key);
    put16(conn, is_persistent ? DELIVERY_MODE : 0);
    if (is_persistent) put8(conn, PERSISTENT);
    put_body(conn, header, body);
}

static size_t put_message(Conn *into, const Content *content) {
    size_t header = open_publish(into, content->exchange, content->key);
    put_properties(into, content);
    return put_body(into, header, noise(content->id));
}

static void take_confirms(Producer *self, int64_t now) {
    Frame frame;
    while (next_frame(self->conn, &frame)) {
        if (frame.type != FRAME_METHOD) continue;
        if (frame.method == BASIC_ACK || frame.method == BASIC_NACK) {
            int64_t tag = (int64_t)get64(frame.payload + 4);
            bool is_multiple = frame.payload[12] & 1;
            settle(self, is_multiple ? 1 : tag, tag, frame.method == BASIC_ACK, now);
        } else if (frame.method >> 16 != 10 || frame.method == CONNECTION_CLOSE) unexpected(&frame, "producer");
    }
}

/* With more queues than consumers, each takes several. */
static void open_consumer(Consumer *self, int host, int queue) {
    char name[NAME_BYTES_MAX];
    queue_name(name, queue);
    self->conn = dial(host);
    start_consumer(self->conn, name, settings.prefetch, settings.ack == 0);
    for (queue += settings.consumers; queue < settings.queues; queue += settings.consumers, self->awaited++) {
        queue_name(name, queue);
        put_consume(self->conn, name, settings.ack == 0);
    }
    flush(self->conn);
}

static void take_deliveries(Consumer *self, int64_t now) {
    Frame frame;
    while (next_frame(self->conn, &frame)) {
        if (frame.type == FRAME_METHOD) {
            if (frame.method == BASIC_DELIVER) self->tag = get64(frame.payload + 5 + frame.payload[4]);
            else if (frame.method == BASIC_CONSUME_OK) self->awaited--;
            else if (frame.method >> 16 != 10 || frame.method == CONNECTION_CLOSE) unexpected(&frame, "consumer");
        } else if (frame.type == FRAME_HEADER) {
            self->left = get64(frame.payload + 4);
            self->is_first = true;
            if (self->left == 0) message_ended(self);
        } else if (frame.type == FRAME_BODY) {
            if (self->is_first && frame.size >= STAMP_BYTES) take_stamp(self, frame.payload, now);
            self->is_first = false;
            self->left -= frame.size;
            if (self->left == 0) message_ended(self);
        }
    }
}

static void acknowledge(Consumer *self, bool is_multiple) { put_ack(self->conn, self->tag, is_multiple); }

const Protocol amqp091 = {open_producer,   put_message, take_confirms, open_consumer,
                          take_deliveries, acknowledge, begin_close,   finish_close};
