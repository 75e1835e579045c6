/* Browsers, with STOMP over WebSocket: all subscribe to one topic, lose their connections, and come back at once.
 *
 * After each storm one message goes to the topic. The job fails unless every browser gets it, once.
 */
#define _GNU_SOURCE
#include "clients.h"
#include "stomp.h"

#include <string.h>

enum { SUBSCRIBED, AWAITS_RECEIPT, AWAITS_CONNECTED, AWAITS_UPGRADE }; /* a client's `awaited` */
enum { FINAL = 0x80, MASKED = 0x80, TEXT = 1, BINARY = 2, CLOSE = 8, LENGTH16 = 126 };
enum { DIALS_IN_A_ROW = 50, PROBE_EVERY_NS = 20000000 };
static const int64_t RECONNECT_DELAY_NS = 5000000000;

static Client *browsers;
static int64_t *redial_ns; /* by browser; 0 while it has a socket */
static int subscribed, reached, retries;
static Conn frame_out; /* its `out` has the STOMP frame that is being written */

/* A client that stays, and sends messages to a topic of its own, one at a time. */
static Client probe;
static int64_t probed_ns, pause_ns;

/* Moves `frame_out` into one masked text message. */
static void put_text_message(Client *client) {
    uint8_t mask[4];
    set32(mask, (uint32_t)mix((uint64_t)now_ns()));
    size_t size = frame_out.out_end;
    put8(&client->conn, FINAL | TEXT);
    put8(&client->conn, MASKED | (size < LENGTH16 ? (unsigned)size : LENGTH16));
    if (size >= LENGTH16) put16(&client->conn, (unsigned)size);
    put(&client->conn, mask, sizeof mask);
    for (size_t i = 0; i < size; i++) put8(&client->conn, frame_out.out[i] ^ mask[i % 4]);
    frame_out.out_end = 0;
}

static void take_frame(Client *client, const StompFrame *frame) {
    expect_command(frame, (const char *[]){"MESSAGE", "RECEIPT", "CONNECTED"}[client->awaited]);
    if (client->awaited == AWAITS_CONNECTED) {
        client->awaited = AWAITS_RECEIPT;
        put_format(&frame_out, "SUBSCRIBE\nid:sub-0\ndestination:/topic/%s.%s\nreceipt:0\n\n%c", settings.name, client->filter, 0);
        put_text_message(client);
    } else if (client->awaited == AWAITS_RECEIPT) {
        client->awaited = SUBSCRIBED;
        client->on_lost = NULL;
        subscribed++;
    } else if (client == &probe) {
        probe.received++;
        if (now_ns() - probed_ns > pause_ns) pause_ns = now_ns() - probed_ns;
    } else {
        if (client->received++ > 0) fail("browser %d got the message twice", client->number);
        reached++;
    }
}

static size_t take_upgrade(Client *client, const uint8_t *data, size_t size) {
    const uint8_t *blank = memmem(data, size, "\r\n\r\n", 4);
    if (blank == NULL) return 0;
    const char *status = (const char *)data;
    if (strncmp(status, "HTTP/1.1 101", 12) != 0) fail("the upgrade was refused: %.*s", (int)strcspn(status, "\r"), status);
    client->awaited = AWAITS_CONNECTED;
    put_stomp_connect(&frame_out);
    put_text_message(client);
    return (size_t)(blank + 4 - data);
}

static size_t take_messages(Client *client, const uint8_t *data, size_t size) {
    if (client->awaited == AWAITS_UPGRADE) return take_upgrade(client, data, size);
    for (size_t start = 0;;) {
        const uint8_t *at = data + start;
        if (size - start < 4) return start;
        size_t head = at[1] == LENGTH16 ? 4 : 2, length = at[1] == LENGTH16 ? get16(at + 2) : at[1];
        if (size - start < head + length) return start;
        start += head + length;
        if (at[0] == (FINAL | CLOSE)) continue; /* the socket closes next */
        StompFrame frame;
        bool is_whole = at[0] == (FINAL | TEXT) || at[0] == (FINAL | BINARY);
        if (!is_whole || parse_stomp(at + head, length, &frame) == 0) fail("a WebSocket message is not a STOMP frame");
        take_frame(client, &frame);
    }
}

static void upgrade(Client *client) {
    client->awaited = AWAITS_UPGRADE;
    open_client(client, client->number, take_messages);
    put_format(&client->conn, "GET /ws HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                              "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %021dA==\r\n"
                              "Sec-WebSocket-Protocol: v12.stomp, v11.stomp, v10.stomp\r\n\r\n", client->number);
    send_output(client);
}

static void publish(const char *topic) {
    put_format(&frame_out, "SEND\ndestination:/topic/%s.%s\n\nnews%c", settings.name, topic, 0);
    put_text_message(&probe);
    send_output(&probe);
}

static void retry_later(Client *browser) {
    redial_ns[browser->number] = now_ns() + RECONNECT_DELAY_NS;
    retries++;
}

/* This program must not make the probe's pause, so it dials only a few in a row. Returns whether more may be due. */
static bool dial_due(int64_t now) {
    int dials = 0;
    for (int i = 0; i < settings.connections && dials < DIALS_IN_A_ROW; i++) {
        if (redial_ns[i] == 0 || redial_ns[i] > now) continue;
        redial_ns[i] = 0;
        browsers[i] = (Client){.number = i, .filter = "all", .on_lost = retry_later};
        upgrade(&browsers[i]);
        dials++;
    }
    return dials == DIALS_IN_A_ROW;
}

/* Returns the seconds from `began` until the last browser has its receipt. */
static double storm(int64_t began) {
    pause_ns = subscribed = retries = 0;
    for (int i = 0; i < settings.connections; i++) redial_ns[i] = began;
    while (subscribed < settings.connections) {
        int64_t now = now_ns();
        if ((double)(now - began) * 1e-9 > settings.seconds) fail("only %d browsers were subscribed after %g s", subscribed, settings.seconds);
        if (probe.received == probe.sent && now >= probed_ns + PROBE_EVERY_NS) {
            probed_ns = now;
            probe.sent++;
            publish(probe.filter);
        }
        poll_clients(dial_due(now) ? now : now + PROBE_EVERY_NS);
    }
    return (double)(now_ns() - began) * 1e-9;
}

/* Returns the seconds until the last browser has the message. */
static double broadcast(void) {
    while (probe.received < probe.sent) poll_clients(INT64_MAX);
    int64_t began = now_ns();
    reached = 0;
    publish("all");
    while (reached < settings.connections) poll_clients(INT64_MAX);
    return (double)(now_ns() - began) * 1e-9;
}

void browsers_job(void) {
    browsers = allocate((size_t)settings.connections * sizeof *browsers);
    redial_ns = allocate((size_t)settings.connections * sizeof *redial_ns);
    probe.filter = "probe";
    upgrade(&probe);
    while (probe.awaited != SUBSCRIBED) poll_clients(INT64_MAX);
    double rss_bytes = broker_rss_bytes();
    report_number("joined_s", storm(now_ns()));
    broadcast();
    report_number("browser_kib", (broker_rss_bytes() - rss_bytes) / 1024 / settings.connections);
    int64_t began = now_ns();
    double used_s = broker_cpu_s();
    for (int i = 0; i < settings.connections; i++) close_client(&browsers[i]);
    report_number("rejoined_s", storm(began));
    report_number("broadcast_s", broadcast());
    report_number("cpu_ms", (broker_cpu_s() - used_s) * 1e3 / settings.connections);
    report_number("pause_ms", (double)pause_ns * 1e-6);
    report_number("retries", retries);
    report_number("reached", reached);
}
