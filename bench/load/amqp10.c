/* Traffic over AMQP 1.0: one session and one link on each connection, and one frame for each message.
 *
 * So a producer's transfer id, delivery id and delivery count are one number: its sequence less one.
 */
#include "traffic.h"

#include <string.h>

enum { OPEN = 0x10, BEGIN, ATTACH, FLOW, TRANSFER, DISPOSITION, DETACH, END, CLOSE, ERROR = 0x1D };
enum { ACCEPTED = 0x24, SOURCE = 0x28, TARGET, SASL_MECHANISMS = 0x40, SASL_INIT, SASL_OUTCOME = 0x44 };
enum { HEADER = 0x70, PROPERTIES = 0x73, APPLICATION_PROPERTIES, DATA };
enum { NONE = 0x40, YES, NO, LIST0 = 0x45, UBYTE = 0x50, SMALL_ULONG = 0x53, UINT = 0x70, TIMESTAMP = 0x83 };
enum { BINARY8 = 0xA0, STRING8, SYMBOL8 = 0xA3, BINARY32 = 0xB0, LIST32 = 0xD0, MAP32 };
enum { HEAD_BYTES = 8, SECTIONS_BYTES_MAX = 2048, FIELDS_MAX = 14, WINDOW = INT32_MAX };

/* Positions of the fields that are read. */
enum { OPEN_FRAME_SIZE = 2, BEGIN_NEXT_OUTGOING = 1, ATTACH_DELIVERY_COUNT = 9, TRANSFER_ID = 1, ERROR_DESCRIPTION = 1 };
enum { FLOW_NEXT_INCOMING, FLOW_WINDOW, FLOW_HANDLE = 4, FLOW_DELIVERY_COUNT, FLOW_CREDIT };
enum { DISPOSITION_FIRST = 1, DISPOSITION_LAST, DISPOSITION_STATE = 4 };

/* A described list. A field that is null or left out is NULL. */
typedef struct {
    uint32_t code;
    const uint8_t *fields[FIELDS_MAX];
    const uint8_t *payload, *end; /* of a frame: what follows the list */
} Composite;

typedef struct {
    uint32_t link_end, session_end; /* the first delivery that the link's credit, or the session's window, forbids */
} Sender;

typedef struct {
    uint32_t first_transfer, first_count, delivery_id;
    uint64_t renewed; /* the tag at which credit was last granted */
} Receiver;

/* -- writing ---------------------------------------------------------------------------------------- */

static void put_uint(Conn *conn, uint32_t value) {
    put8(conn, UINT);
    put32(conn, value);
}

static void put_string(Conn *conn, unsigned type, const char *text) {
    if (strlen(text) > UINT8_MAX) fail("too long: %s", text);
    put8(conn, type);
    put_short(conn, text);
}

static void put_descriptor(Conn *conn, uint8_t code) { put(conn, (uint8_t[]){0, SMALL_ULONG, code}, 3); }

static size_t open_compound(Conn *conn, uint8_t code, unsigned type, uint32_t count) {
    put_descriptor(conn, code);
    put8(conn, type);
    put32(conn, 0);
    put32(conn, count);
    return conn->out_end - 4;
}

static void close_compound(Conn *conn, size_t start) { set32(conn->out + start - 4, (uint32_t)(conn->out_end - start)); }

typedef struct {
    size_t frame, list;
} Starts;

static Starts open_frame(Conn *conn, uint8_t code, uint32_t count) {
    size_t frame = conn->out_end;
    put(conn, (uint8_t[HEAD_BYTES]){[4] = HEAD_BYTES / 4, [5] = code == SASL_INIT}, HEAD_BYTES);
    return (Starts){frame, open_compound(conn, code, LIST32, count)};
}

static void set_frame_size(Conn *conn, Starts starts) { set32(conn->out + starts.frame, (uint32_t)(conn->out_end - starts.frame)); }

static void close_frame(Conn *conn, Starts starts) {
    close_compound(conn, starts.list);
    set_frame_size(conn, starts);
}

/* -- reading: the high half of a constructor gives the width of the value, or of its size ----------- */

static const uint8_t *content_of(const uint8_t *value) { return value + (*value < BINARY8 ? 1 : *value & 0x10 ? 5 : 2); }

static const uint8_t *skip(const uint8_t *value) {
    if (*value == 0) return skip(skip(value + 1));
    if (*value < NONE) fail("a value of type %#x", *value);
    if (*value < BINARY8) return value + 1 + (1 << ((*value >> 4) - 4)) / 2;
    return content_of(value) + (*value & 0x10 ? get32(value + 1) : value[1]);
}

static uint32_t number_of(const uint8_t *value, uint32_t otherwise) {
    if (value == NULL) return otherwise;
    uint32_t number = 0;
    for (const uint8_t *at = value + 1, *end = skip(value); at < end; at++) number = number << 8 | *at;
    return number;
}

static uint32_t code_of(const uint8_t *value) { return value != NULL && *value == 0 ? number_of(value + 1, 0) : 0; }

static Composite composite_of(const uint8_t *value) {
    Composite found = {.code = code_of(value), .payload = skip(value)};
    const uint8_t *list = skip(value + 1), *at = content_of(list) + (*list == LIST32 ? 4 : 1);
    for (int i = 0; i < FIELDS_MAX && at < found.payload; i++, at = skip(at)) found.fields[i] = *at == NONE ? NULL : at;
    return found;
}

/* Passes over protocol headers and empty frames. */
static bool next(Conn *conn, Composite *frame) {
    while (conn->in_end - conn->in_start >= HEAD_BYTES) {
        const uint8_t *at = conn->in + conn->in_start;
        size_t size = memcmp(at, "AMQP", 4) == 0 ? HEAD_BYTES : get32(at);
        if (size < HEAD_BYTES || size > FRAME_BYTES_MAX) fail("a frame of %zu bytes", size);
        if (conn->in_end - conn->in_start < size) break;
        conn->in_start += size;
        if (size == HEAD_BYTES) continue;
        *frame = composite_of(at + 4 * at[4]);
        frame->end = at + size;
        return true;
    }
    return false;
}

static _Noreturn void refuse(const Composite *frame) {
    for (int i = 0; i < FIELDS_MAX; i++) {
        if (code_of(frame->fields[i]) != ERROR) continue;
        Composite error = composite_of(frame->fields[i]);
        const uint8_t *words = error.fields[error.fields[ERROR_DESCRIPTION] != NULL ? ERROR_DESCRIPTION : 0];
        fail("the broker answers: %.*s", (int)(skip(words) - content_of(words)), (const char *)content_of(words));
    }
    fail("unexpected performative %#x", frame->code);
}

/* Sends what was put, and waits for the answer. */
static Composite ask(Conn *conn, uint32_t code) {
    Composite frame;
    flush(conn);
    while (!next(conn, &frame))
        if (fill(conn, 0) == 0) fail("handshake: the broker closed the connection");
    if (frame.code != code) refuse(&frame);
    return frame;
}

/* -- connection, session and link ------------------------------------------------------------------- */

static void log_in(Conn *conn) {
    put(conn, "AMQP\3\1\0\0", HEAD_BYTES);
    ask(conn, SASL_MECHANISMS);
    Starts starts = open_frame(conn, SASL_INIT, 2);
    put_string(conn, SYMBOL8, "PLAIN");
    put8(conn, BINARY32);
    put32(conn, (uint32_t)(strlen(settings.user) + strlen(settings.password) + 2));
    put8(conn, 0);
    put(conn, settings.user, strlen(settings.user) + 1);
    put(conn, settings.password, strlen(settings.password));
    close_frame(conn, starts);
    if (number_of(ask(conn, SASL_OUTCOME).fields[0], 1) != 0) fail("the login was refused");
}

static Conn *open_connection(int host) {
    char hostname[NAME_BYTES_MAX];
    snprintf(hostname, sizeof hostname, "vhost:%s", settings.vhost);
    Conn *conn = open_conn(host);
    log_in(conn);
    put(conn, "AMQP\0\1\0\0", HEAD_BYTES);
    Starts starts = open_frame(conn, OPEN, 3);
    put_string(conn, STRING8, settings.name);
    put_string(conn, STRING8, hostname);
    put_uint(conn, FRAME_BYTES_MAX);
    close_frame(conn, starts);
    uint32_t offered = number_of(ask(conn, OPEN).fields[OPEN_FRAME_SIZE], UINT32_MAX);
    uint32_t needed = (uint32_t)settings.size + SECTIONS_BYTES_MAX;
    if (needed > offered || needed > FRAME_BYTES_MAX) fail("size: a message must fit into one frame");
    return conn;
}

/* Returns the id of the broker's first transfer. */
static uint32_t begin_session(Conn *conn) {
    Starts starts = open_frame(conn, BEGIN, 4);
    put8(conn, NONE); /* remote-channel */
    put_uint(conn, 0); /* next-outgoing-id */
    put_uint(conn, WINDOW);
    put_uint(conn, WINDOW);
    close_frame(conn, starts);
    return number_of(ask(conn, BEGIN).fields[BEGIN_NEXT_OUTGOING], 0);
}

static void put_address(Conn *conn, const char *exchange, const char *key) {
    char address[3 * NAME_BYTES_MAX];
    snprintf(address, sizeof address, "%s%s/%s", *exchange != 0 ? "/exchanges/" : "/queues", exchange, key);
    put_string(conn, STRING8, address);
}

static void put_terminus(Conn *conn, uint8_t code, const char *exchange, const char *key) {
    size_t list = open_compound(conn, code, LIST32, key != NULL);
    if (key != NULL) put_address(conn, exchange, key);
    close_compound(conn, list);
}

/* Without a key, the link is anonymous. Returns the broker's delivery count. */
static uint32_t attach(Conn *conn, bool is_receiver, const char *exchange, const char *key) {
    Starts starts = open_frame(conn, ATTACH, 10);
    put_string(conn, STRING8, settings.name);
    put_uint(conn, 0); /* handle */
    put(conn, (uint8_t[]){is_receiver ? YES : NO, UBYTE, 0, UBYTE, 0}, 5); /* sent unsettled; the receiver settles first */
    put_terminus(conn, SOURCE, exchange, is_receiver ? key : NULL);
    put_terminus(conn, TARGET, exchange, is_receiver ? NULL : key);
    put(conn, (uint8_t[]){NONE, NONE}, 2);
    put_uint(conn, 0); /* initial-delivery-count */
    close_frame(conn, starts);
    return number_of(ask(conn, ATTACH).fields[ATTACH_DELIVERY_COUNT], 0);
}

static void send_close(Conn *conn) {
    close_frame(conn, open_frame(conn, CLOSE, 0));
    flush(conn);
}

static void await_close(Conn *conn) {
    Composite frame;
    while (next(conn, &frame) ? frame.code != CLOSE : fill(conn, 0) != 0) {}
    free_conn(conn);
}

/* -- producers -------------------------------------------------------------------------------------- */

static bool is_anonymous(void) { return settings.scatter || settings.own_keys; }

/* A serial number of 32 bits, widened by the count of what was sent. */
static int64_t widen(const Producer *self, uint32_t serial) { return self->seq + (int32_t)(serial - (uint32_t)self->seq); }

static uint32_t window_end(const uint8_t *base, const uint8_t *width) {
    return number_of(base, 0) + (number_of(width, 0) < WINDOW ? number_of(width, 0) : WINDOW);
}

static void take_flow(Producer *self, const uint8_t *const *fields) {
    Sender *sender = self->state;
    sender->session_end = window_end(fields[FLOW_NEXT_INCOMING], fields[FLOW_WINDOW]);
    if (fields[FLOW_HANDLE] != NULL) sender->link_end = window_end(fields[FLOW_DELIVERY_COUNT], fields[FLOW_CREDIT]);
    int64_t link = widen(self, sender->link_end), session = widen(self, sender->session_end);
    self->seq_max = link < session ? link : session;
}

static void take_confirms(Producer *self, int64_t now) {
    for (Composite frame; next(self->conn, &frame);) {
        if (frame.code == FLOW) take_flow(self, frame.fields);
        else if (frame.code == DISPOSITION) {
            uint32_t first = number_of(frame.fields[DISPOSITION_FIRST], 0), last = number_of(frame.fields[DISPOSITION_LAST], first);
            settle(self, widen(self, first) + 1, widen(self, last) + 1, code_of(frame.fields[DISPOSITION_STATE]) == ACCEPTED, now);
        } else refuse(&frame);
    }
}

static void open_producer(Producer *self, int host) {
    Content first;
    make_content(&first, (int)self->number, 1, 0);
    self->state = allocate(sizeof(Sender));
    self->seq_max = 0;
    self->conn = open_connection(host);
    begin_session(self->conn);
    attach(self->conn, false, first.exchange, is_anonymous() ? NULL : first.key);
    take_confirms(self, 0); /* credit may have come in the same read */
}

static void put_properties(Conn *into, const Content *content) {
    size_t start = open_compound(into, PROPERTIES, LIST32, 10);
    put_string(into, STRING8, content->message_id);
    put8(into, NONE); /* user-id */
    if (is_anonymous()) put_address(into, content->exchange, content->key);
    else put8(into, NONE);
    put_string(into, STRING8, MESSAGE_TYPE); /* subject */
    put(into, (uint8_t[]){NONE, NONE}, 2);
    put_string(into, SYMBOL8, MEDIA_TYPE);
    put(into, (uint8_t[]){NONE, NONE, TIMESTAMP}, 3);
    put64(into, 1000 * content->time_s); /* creation-time */
    close_compound(into, start);
    start = open_compound(into, APPLICATION_PROPERTIES, MAP32, 4);
    put_string(into, STRING8, "traceparent");
    put_string(into, STRING8, content->traceparent);
    put_string(into, STRING8, "tenant");
    put_string(into, STRING8, content->tenant);
    close_compound(into, start);
}

void put_bare_message(Conn *into, const Content *content) {
    if (settings.headers) put_properties(into, content);
    put_descriptor(into, DATA);
    if (settings.size <= UINT8_MAX) put16(into, BINARY8 << 8 | (unsigned)settings.size);
    else {
        put8(into, BINARY32);
        put32(into, (uint32_t)settings.size);
    }
    put(into, noise(content->id), (size_t)settings.size);
}

static size_t put_message(Conn *into, const Content *content) {
    Starts starts = open_frame(into, TRANSFER, 5);
    put_uint(into, 0); /* handle */
    put_uint(into, (uint32_t)(content->sequence - 1));
    put(into, (uint8_t[]){BINARY8, 8}, 2);
    put64(into, content->sequence); /* delivery-tag */
    put_uint(into, 0);              /* message-format */
    put8(into, NO);                 /* settled */
    close_compound(into, starts.list);
    size_t header = open_compound(into, HEADER, LIST32, 1);
    put8(into, YES); /* durable */
    close_compound(into, header);
    put_bare_message(into, content);
    set_frame_size(into, starts);
    return into->out_end - (size_t)settings.size;
}

/* -- consumers -------------------------------------------------------------------------------------- */

/* Only when all deliveries are settled, so that no more than the prefetch are ever unsettled. */
static void grant_credit(Consumer *self) {
    Receiver *receiver = self->state;
    Starts starts = open_frame(self->conn, FLOW, 7);
    put_uint(self->conn, receiver->first_transfer + (uint32_t)self->tag);
    put_uint(self->conn, WINDOW);
    put_uint(self->conn, 0); /* next-outgoing-id */
    put_uint(self->conn, WINDOW);
    put_uint(self->conn, 0); /* handle */
    put_uint(self->conn, receiver->first_count + (uint32_t)self->tag);
    put_uint(self->conn, (uint32_t)settings.prefetch);
    close_frame(self->conn, starts);
    receiver->renewed = self->tag;
}

static void open_consumer(Consumer *self, int host, int queue) {
    char name[NAME_BYTES_MAX];
    queue_name(name, queue);
    Receiver *receiver = self->state = allocate(sizeof *receiver);
    self->conn = open_connection(host);
    receiver->first_transfer = begin_session(self->conn);
    receiver->first_count = attach(self->conn, true, "", name);
    grant_credit(self);
    flush(self->conn);
}

static void take_deliveries(Consumer *self, int64_t now) {
    Receiver *receiver = self->state;
    for (Composite frame; next(self->conn, &frame);) {
        if (frame.code == FLOW) continue;
        if (frame.code != TRANSFER) refuse(&frame);
        const uint8_t *section = frame.payload;
        while (section < frame.end && code_of(section) != DATA) section = skip(section);
        if (section >= frame.end || skip(section) > frame.end) fail("a transfer without a whole data section");
        receiver->delivery_id = number_of(frame.fields[TRANSFER_ID], 0);
        self->tag++;
        const uint8_t *body = content_of(skip(section + 1));
        take_message(self, body, (size_t)(skip(section) - body), now);
    }
}

static void acknowledge(Consumer *self, bool is_multiple) {
    Receiver *receiver = self->state;
    Starts starts = open_frame(self->conn, DISPOSITION, 5);
    put8(self->conn, YES); /* role: receiver */
    put_uint(self->conn, receiver->delivery_id - (uint32_t)(self->tag - self->acked - 1));
    if (is_multiple) put_uint(self->conn, receiver->delivery_id);
    else put8(self->conn, NONE);
    put8(self->conn, YES); /* settled */
    put_descriptor(self->conn, ACCEPTED);
    put8(self->conn, LIST0);
    close_frame(self->conn, starts);
    if (2 * (self->tag - receiver->renewed) >= (uint64_t)settings.prefetch) grant_credit(self);
}

const Protocol amqp10 = {open_producer,   put_message, take_confirms, open_consumer,
                         take_deliveries, acknowledge, send_close,    await_close};
