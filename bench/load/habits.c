/* What frameworks do all day, one request at a time: the jobs request, count, poll and commit.
 * The client spends an equal part of the time at each node, so the queue's leader is one of them. */
#include "load.h"

enum { PASSIVE = 1 };

typedef void Habit(Conn *conn, int host);

static char queue[NAME_BYTES_MAX];

static void repeat(Habit *habit, void (*prepare)(Conn *)) {
    static Histogram latency;
    int hosts = 1;
    for (const char *at = settings.hosts; *at != 0; at++) hosts += *at == ',';
    make_noise();
    queue_name(queue, 0);
    int64_t done = 0, spent = 0;
    for (int host = 0; host < hosts; host++) {
        Conn *conn = dial(host);
        if (prepare != NULL) prepare(conn);
        habit(conn, host); /* the first one finds the route */
        int64_t first = now_ns(), end = first + (int64_t)(settings.seconds * 1e9 / hosts);
        for (int64_t began = first; began < end; began = now_ns(), done++) {
            habit(conn, host);
            latency.count[bucket_of(now_ns() - began)]++;
        }
        spent += now_ns() - first;
        hang_up(conn);
    }
    report_number("done", (double)done);
    report_number("rate", (double)done * 1e9 / (double)spent);
    report_histogram("latency", &latency);
}

/* As a PHP application does for each request. The topology exists already. */
static void request(Conn *unused, int host) {
    (void)unused;
    char exchange[NAME_BYTES_MAX], key[NAME_BYTES_MAX];
    exchange_name(exchange);
    binding_key(key, 0);
    Conn *conn = dial(host);
    select_confirms(conn);
    declare_exchange(conn);
    declare_queue(conn, queue, false);
    bind_one(conn, 0);
    flush(conn);
    await(conn, QUEUE_BIND_OK, "queue.bind");
    put_basic_publish(conn, exchange, key, noise(0), true);
    flush(conn);
    await(conn, BASIC_ACK, "a confirm");
    hang_up(conn);
}

static void count(Conn *conn, int host) {
    (void)host;
    size_t start = method_open(conn, 1, 50, 10);
    put16(conn, 0);
    put_short(conn, queue);
    put8(conn, PASSIVE);
    put32(conn, 0);
    frame_close(conn, start);
    flush(conn);
    await(conn, QUEUE_DECLARE_OK, "a passive queue.declare");
}

static void poll_empty(Conn *conn, int host) {
    (void)host;
    size_t start = method_open(conn, 1, 60, 70);
    put16(conn, 0);
    put_short(conn, queue);
    put8(conn, 0);
    frame_close(conn, start);
    flush(conn);
    await(conn, BASIC_GET_EMPTY, "basic.get on an empty queue");
}

static void commit(Conn *conn, int host) {
    (void)host;
    put_basic_publish(conn, "", queue, noise(0), true);
    frame_close(conn, method_open(conn, 1, 90, 20));
    flush(conn);
    await(conn, TX_COMMIT_OK, "tx.commit");
}

void request_job(void) { repeat(request, NULL); }
void count_job(void) { repeat(count, NULL); }
void poll_job(void) { repeat(poll_empty, NULL); }
void commit_job(void) { repeat(commit, select_transactions); }
