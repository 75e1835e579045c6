/* Connections without blocking, on one epoll. */
#include "clients.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <time.h>
#include <unistd.h>

enum { EVENTS = 256, CLIENTS_PER_ADDRESS = 5000 };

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

void open_client(Client *client, int host, OnInput *on_input) {
    if (poller < 0) poller = epoll_create1(0);
    client->on_input = on_input;
    client->conn.fd = open_socket(host, client->number);
    epoll_ctl(poller, EPOLL_CTL_ADD, client->conn.fd, &(struct epoll_event){EPOLLIN, {.ptr = client}});
    heard_ns = now_ns();
}

void close_client(Client *client) {
    close(client->conn.fd);
    free(client->conn.in);
    free(client->conn.out);
    client->conn = (Conn){.fd = -1};
}

static void lose(Client *client, const char *why) {
    if (client->on_lost == NULL) fail("client %d lost its connection: %s", client->number, why);
    close_client(client);
    client->on_lost(client);
}

void send_output(Client *client) {
    Conn *conn = &client->conn;
    if (conn->out_end == 0) return;
    ssize_t count = write(conn->fd, conn->out, conn->out_end);
    if (count < 0 && errno != EAGAIN) {
        lose(client, strerror(errno));
        return;
    }
    if (count > 0) memmove(conn->out, conn->out + count, conn->out_end -= (size_t)count);
    if (client->is_waiting_to_write == (conn->out_end > 0)) return;
    client->is_waiting_to_write = conn->out_end > 0;
    struct epoll_event wanted = {EPOLLIN | (client->is_waiting_to_write ? EPOLLOUT : 0), {.ptr = client}};
    epoll_ctl(poller, EPOLL_CTL_MOD, conn->fd, &wanted);
}

static void receive(Client *client) {
    static uint8_t data[READ_BYTES];
    Conn *conn = &client->conn;
    if (conn->in_end) memcpy(data, conn->in, conn->in_end);
    ssize_t count = read(conn->fd, data + conn->in_end, sizeof data - conn->in_end);
    if (count < 0 && errno == EAGAIN) return;
    if (count <= 0) {
        lose(client, count ? strerror(errno) : "closed");
        return;
    }
    size_t size = conn->in_end + (size_t)count, taken = client->on_input(client, data, size);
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
