/* MQTT clients: connections without blocking, and packets. */
#include "mqtt.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <time.h>
#include <unistd.h>

enum { CONNECT = 1, CONNACK, PUBLISH, PUBACK, SUBSCRIBE = 8, SUBACK, PINGREQ = 12, PINGRESP, DISCONNECT };
enum { FLAG_CLEAN = 0x02, FLAGS_LOGIN = 0xC0, PACKET_IDS = 65535 };
enum { READ_BYTES = 262144, EVENTS = 256, CLIENTS_PER_ADDRESS = 5000 };

Totals totals;
static int poller = -1;
static int64_t heard_ns;

/* Hosts are taken in a circle. */
static struct sockaddr_in address_of(int host) {
    const char *at = settings.hosts;
    for (int i = 0; i < host; i++) at = strchr(at, ',') ? strchr(at, ',') + 1 : settings.hosts;
    char text[16];
    uint16_t port;
    struct sockaddr_in address = {.sin_family = AF_INET};
    if (sscanf(at, "%15[0-9.]:%hu", text, &port) != 2 || inet_pton(AF_INET, text, &address.sin_addr) != 1)
        fail("hosts: %s is not IPV4:PORT", at);
    address.sin_port = htons(port);
    return address;
}

/* One source address has too few ports for a fleet, so clients of a local broker come from 127.0.0.1, .2 and so on. */
static int open_socket(int host, int number) {
    struct sockaddr_in to = address_of(host);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), on = 1;
    if (fd < 0) fail("socket: %s", strerror(errno));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (ntohl(to.sin_addr.s_addr) == INADDR_LOOPBACK) {
        struct sockaddr_in from = {.sin_family = AF_INET};
        from.sin_addr.s_addr = htonl(INADDR_LOOPBACK + (uint32_t)number / CLIENTS_PER_ADDRESS);
        setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
        if (bind(fd, (struct sockaddr *)&from, sizeof from) != 0) fail("bind: %s", strerror(errno));
    }
    if (connect(fd, (struct sockaddr *)&to, sizeof to) != 0 && errno != EINPROGRESS)
        fail("cannot connect to port %d: %s", ntohs(to.sin_port), strerror(errno));
    return fd;
}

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
    if (poller < 0) poller = epoll_create1(0);
    *client = (Client){.number = number, .awaited = filter ? 2 : 1, .filter = filter ? strdup(filter) : NULL};
    Conn *conn = &client->conn;
    conn->fd = open_socket(host, number);
    epoll_ctl(poller, EPOLL_CTL_ADD, conn->fd, &(struct epoll_event){EPOLLIN, {.ptr = client}});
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
    heard_ns = now_ns();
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
    close(client->conn.fd);
    free(client->conn.in);
    free(client->conn.out);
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

void send_output(Client *client) {
    Conn *conn = &client->conn;
    if (conn->out_end == 0) return;
    ssize_t count = write(conn->fd, conn->out, conn->out_end);
    if (count < 0 && errno != EAGAIN) fail("client %d cannot write: %s", client->number, strerror(errno));
    if (count > 0) memmove(conn->out, conn->out + count, conn->out_end -= (size_t)count);
    if (client->is_waiting_to_write == (conn->out_end > 0)) return;
    client->is_waiting_to_write = conn->out_end > 0;
    struct epoll_event wanted = {EPOLLIN | (client->is_waiting_to_write ? EPOLLOUT : 0), {.ptr = client}};
    epoll_ctl(poller, EPOLL_CTL_MOD, conn->fd, &wanted);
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

/* Returns how many bytes the complete packets had. */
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

static void receive(Client *client) {
    static uint8_t data[READ_BYTES];
    Conn *conn = &client->conn;
    if (conn->in_end) memcpy(data, conn->in, conn->in_end);
    ssize_t count = read(conn->fd, data + conn->in_end, sizeof data - conn->in_end);
    if (count < 0 && errno == EAGAIN) return;
    if (count <= 0) fail("client %d lost its connection: %s", client->number, count ? strerror(errno) : "closed");
    size_t size = conn->in_end + (size_t)count, taken = take_packets(client, data, size);
    conn->in_end = size - taken;
    if (conn->in_end == 0) return;
    free(conn->in);
    conn->in = memcpy(allocate(conn->in_end), data + taken, conn->in_end);
}

void poll_clients(int64_t until_ns) {
    struct epoll_event events[EVENTS];
    int count = epoll_wait(poller, events, EVENTS, 0);
    if (count <= 0) { /* epoll_wait counts in milliseconds, too coarse for a steady rate */
        int64_t now = now_ns(), silent_ns = heard_ns + (int64_t)(settings.drain * 1e9);
        if (now > silent_ns) fail("the broker was silent for %g s: a message or an answer is lost", settings.drain);
        int64_t wait_ns = (until_ns < silent_ns ? until_ns : silent_ns) - now;
        if (wait_ns <= 0) return;
        fd_set readable;
        FD_ZERO(&readable);
        FD_SET(poller, &readable);
        pselect(poller + 1, &readable, NULL, NULL, &(struct timespec){wait_ns / 1000000000, wait_ns % 1000000000}, NULL);
        count = epoll_wait(poller, events, EVENTS, 0);
    }
    if (count > 0) heard_ns = now_ns();
    for (int i = 0; i < count; i++) {
        if (events[i].events & ~(uint32_t)EPOLLOUT) receive(events[i].data.ptr);
        send_output(events[i].data.ptr);
    }
}
