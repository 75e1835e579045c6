/* Traffic over STOMP 1.2. Each SEND asks for a receipt, which is named by its sequence. */
#define _GNU_SOURCE
#include "stomp.h"
#include "traffic.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { HEAD_BYTES_MAX = 2048 };

/* -- frames ----------------------------------------------------------------------------------------- */

void put_format(Conn *conn, const char *format, ...) {
    char text[HEAD_BYTES_MAX];
    va_list args;
    va_start(args, format);
    size_t size = (size_t)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (size >= sizeof text) fail("the headers of a frame are too long");
    put(conn, text, size);
}

void put_stomp_connect(Conn *conn) {
    put_format(conn, "CONNECT\naccept-version:1.2\nhost:%s\nlogin:%s\npasscode:%s\n\n%c", settings.vhost, settings.user,
               settings.password, 0);
}

/* `label` is "\nNAME:". The value ends at a newline; NULL if there is none. */
static const char *find_header(const StompFrame *frame, const char *label) {
    const char *at = memmem(frame->head, frame->head_size, label, strlen(label));
    return at == NULL ? NULL : at + strlen(label);
}

static const char *header(const StompFrame *frame, const char *label) {
    const char *value = find_header(frame, label);
    if (value == NULL) fail("a frame lacks the header %s", label + 1);
    return value;
}

static int line_size(const char *line) { return (int)((const char *)rawmemchr(line, '\n') - line); }

size_t parse_stomp(const uint8_t *data, size_t size, StompFrame *frame) {
    const uint8_t *start = data, *end = data + size;
    while (start < end && *start == '\n') start++;
    const uint8_t *blank = start < end ? memmem(start, (size_t)(end - start), "\n\n", 2) : NULL;
    if (blank == NULL) return 0;
    *frame = (StompFrame){(const char *)start, blank + 2, (size_t)(blank + 1 - start), 0};
    const char *length = find_header(frame, "\ncontent-length:");
    size_t left = (size_t)(end - frame->body);
    frame->body_size = length != NULL ? strtoul(length, NULL, 10) : strnlen((const char *)frame->body, left);
    if (frame->body_size >= left) return 0;
    if (frame->body[frame->body_size] != 0) fail("a frame without its NUL");
    return (size_t)(frame->body - data) + frame->body_size + 1;
}

bool is_command(const StompFrame *frame, const char *command) {
    return (size_t)line_size(frame->head) == strlen(command) && memcmp(frame->head, command, strlen(command)) == 0;
}

void expect_command(const StompFrame *frame, const char *command) {
    if (is_command(frame, command)) return;
    if (!is_command(frame, "ERROR")) fail("%.*s came instead of %s", line_size(frame->head), frame->head, command);
    const char *title = header(frame, "\nmessage:"), *text = (const char *)frame->body;
    fail("the broker answers %.*s: %.*s", line_size(title), title, (int)strcspn(text, "\n"), text);
}

static bool next(Conn *conn, StompFrame *frame) {
    size_t size = parse_stomp(conn->in + conn->in_start, conn->in_end - conn->in_start, frame);
    conn->in_start += size;
    return size > 0;
}

/* -- traffic ---------------------------------------------------------------------------------------- */

static Conn *log_in(int host) {
    Conn *conn = open_conn(host);
    put_stomp_connect(conn);
    flush(conn);
    StompFrame frame;
    while (!next(conn, &frame))
        if (fill(conn, 0) == 0) fail("login: the broker closed the connection");
    expect_command(&frame, "CONNECTED");
    return conn;
}

static void open_producer(Producer *self, int host) { self->conn = log_in(host); }

static size_t put_message(Conn *into, const Content *content) {
    put_format(into,
               "SEND\ndestination:%s%s/%s\nreceipt:%" PRIu64 "\npersistent:true\namqp-message-id:%s\ntimestamp:%" PRIu64
               "\ntype:" MESSAGE_TYPE "\ncontent-type:" MEDIA_TYPE "\ntraceparent:%s\ntenant:%s\ncontent-length:%d\n\n",
               *content->exchange != 0 ? "/exchange/" : "/amq/queue", content->exchange, content->key, content->sequence,
               content->message_id, content->time_s, content->traceparent, content->tenant, settings.size);
    size_t body = into->out_end;
    put(into, noise(content->id), (size_t)settings.size);
    put8(into, 0);
    return body;
}

static void take_confirms(Producer *self, int64_t now) {
    for (StompFrame frame; next(self->conn, &frame);) {
        expect_command(&frame, "RECEIPT");
        int64_t sequence = strtoll(header(&frame, "\nreceipt-id:"), NULL, 10);
        settle(self, sequence, sequence, true, now);
    }
}

/* Its `state` is the header `ack` of the newest message. */
static void open_consumer(Consumer *self, int host, int queue) {
    char name[NAME_BYTES_MAX];
    queue_name(name, queue);
    self->conn = log_in(host);
    self->state = allocate(NAME_BYTES_MAX);
    self->awaited = 1;
    put_format(self->conn, "SUBSCRIBE\nid:0\ndestination:/amq/queue/%s\nack:%s\nprefetch-count:%d\nreceipt:0\n\n%c", name,
               settings.ack == 1 ? "client-individual" : "client", settings.prefetch, 0);
    flush(self->conn);
}

static void take_deliveries(Consumer *self, int64_t now) {
    for (StompFrame frame; next(self->conn, &frame);) {
        if (is_command(&frame, "RECEIPT")) {
            self->awaited--;
            continue;
        }
        expect_command(&frame, "MESSAGE");
        const char *id = header(&frame, "\nack:");
        snprintf(self->state, NAME_BYTES_MAX, "%.*s", line_size(id), id);
        self->tag++;
        take_message(self, frame.body, frame.body_size, now);
    }
}

static void acknowledge(Consumer *self, bool is_multiple) {
    (void)is_multiple; /* the subscription has decided that */
    put_format(self->conn, "ACK\nid:%s\n\n%c", (const char *)self->state, 0);
}

static void send_disconnect(Conn *conn) {
    put_format(conn, "DISCONNECT\nreceipt:0\n\n%c", 0);
    flush(conn);
}

static void await_receipt(Conn *conn) {
    StompFrame frame;
    while (next(conn, &frame) ? !is_command(&frame, "RECEIPT") : fill(conn, 0) != 0) {}
    free_conn(conn);
}

const Protocol stomp = {open_producer,   put_message, take_confirms,   open_consumer,
                        take_deliveries, acknowledge, send_disconnect, await_receipt};
