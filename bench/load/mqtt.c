/* The packets of MQTT clients. */
#include "mqtt.h"

#include <stdlib.h>
#include <string.h>

enum { CONNECT = 1, CONNACK, PUBLISH, PUBACK, SUBSCRIBE = 8, SUBACK, PINGREQ = 12, PINGRESP, DISCONNECT };
enum { FLAG_CLEAN = 0x02, FLAGS_LOGIN = 0xC0, PACKET_IDS = 65535 };

Totals totals;

static OnInput take_packets;

static void put_header(Conn *conn, unsigned type, unsigned flags, size_t remaining) {
    put8(conn, type << 4 | flags);
    for (; remaining > 127; remaining >>= 7) put8(conn, 128 | (remaining & 127));
    put8(conn, (unsigned)remaining);
}

static void put_string(Conn *conn, const char *text) {
    put16(conn, (unsigned)strlen(text));
    put(conn, text, strlen(text));
}

void join(Client *client, const char *role, int number, int host, bool is_kept, const char *filter) {
    *client = (Client){.number = number, .awaited = filter ? 2 : 1, .filter = filter ? strdup(filter) : NULL};
    Conn *conn = &client->conn;
    open_client(client, host, take_packets);
    char id[NAME_BYTES_MAX];
    snprintf(id, sizeof id, "%s-%s%d", settings.name, role, number);
    put_header(conn, CONNECT, 0, 16 + strlen(id) + strlen(settings.user) + strlen(settings.password));
    put_string(conn, "MQTT");
    put8(conn, 4);
    put8(conn, FLAGS_LOGIN | (is_kept ? 0 : FLAG_CLEAN));
    put16(conn, (unsigned)settings.keep_alive);
    put_string(conn, id);
    put_string(conn, settings.user);
    put_string(conn, settings.password);
    send_output(client);
    totals.joining++;
}

static void subscribe(Client *client) {
    put_header(&client->conn, SUBSCRIBE, 2, 5 + strlen(client->filter));
    put16(&client->conn, 1);
    put_string(&client->conn, client->filter);
    put8(&client->conn, (unsigned)settings.qos);
}

void await_joins(int64_t joining_max) {
    while (totals.joining > joining_max) poll_clients(INT64_MAX);
}

void leave(Client *client) {
    put_header(&client->conn, DISCONNECT, 0, 0);
    send_output(client);
    close_client(client);
    free(client->filter);
}

void put_publish(Client *client, const char *topic, const uint8_t *payload, int qos, bool is_retained) {
    Conn *conn = &client->conn;
    put_header(conn, PUBLISH, (unsigned)qos << 1 | is_retained, (qos ? 4 : 2) + strlen(topic) + (size_t)settings.size);
    put_string(conn, topic);
    if (qos) put16(conn, (unsigned)(client->sent % PACKET_IDS + 1));
    put(conn, payload, (size_t)settings.size);
    client->sent++;
}

void ping(Client *client) {
    put_header(&client->conn, PINGREQ, 0, 0);
    send_output(client);
}

static void take_publish(Client *client, int qos, const uint8_t *body, size_t size) {
    size_t head = 2u + get16(body) + (qos ? 2 : 0);
    if (client->on_publish == NULL || head > size) fail("client %d got a message that nobody sent", client->number);
    if (qos != settings.qos) fail("a message came at QoS %d instead of %d", qos, settings.qos);
    if (qos) {
        put_header(&client->conn, PUBACK, 0, 2);
        put(&client->conn, body + head - 2, 2);
    }
    client->on_publish(client, body + head, size - head);
    client->received++;
}

static void take_packet(Client *client, uint8_t first, const uint8_t *body, size_t size) {
    switch (first >> 4) {
    case PUBLISH: take_publish(client, first >> 1 & 3, body, size); return;
    case PUBACK: client->acked++, totals.acked++; return;
    case PINGRESP: totals.pongs++; return;
    case CONNACK:
        if (body[1] != 0) fail("client %d was refused with code %d", client->number, body[1]);
        if (client->filter) subscribe(client);
        break;
    case SUBACK:
        if (body[2] != settings.qos) fail("the subscription to %s got code %d", client->filter, body[2]);
        break;
    default: fail("client %d got a packet of type %d", client->number, first >> 4);
    }
    if (--client->awaited == 0) totals.joining--;
}

static size_t take_packets(Client *client, const uint8_t *data, size_t size) {
    for (size_t start = 0;;) {
        size_t at = start + 1, remaining = 0;
        for (unsigned shift = 0;; shift += 7) {
            if (at >= size) return start;
            if (shift > 21) fail("client %d got a malformed length", client->number);
            remaining |= (size_t)(data[at] & 127) << shift;
            if (data[at++] < 128) break;
        }
        if (remaining > READ_BYTES / 2) fail("client %d got a packet of %zu bytes", client->number, remaining);
        if (at + remaining > size) return start;
        take_packet(client, data[start], data + at, remaining);
        start = at + remaining;
    }
}
