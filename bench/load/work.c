/* Jobs that take a known time, for workers that do one after the other: how near does a broker come to the best
 * assignment, and does a job wait while a worker is idle?
 *
 * The jobs are messages that wait in the queue; the sequence in the stamp of a message says how long its job takes.
 */
#define _GNU_SOURCE
#include "load.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

static const double MS = 1e6;
enum { JOB_MS_MIN = 1, JOB_MS_MAX = 500, TRIPS = 300, TRIP_GAP_MS = 5 };

typedef struct {
    Conn *conn;
    uint64_t tag;     /* of its job, 0: it is idle */
    int64_t since_ns; /* idle: when it became so; else: when its job will end */
} Hand;

static Hand *hands;
static Histogram idle, trips;
static int64_t last_start_ns;

/* Most jobs are short, a few are long: half take at most 3 ms, one in ten more than 215 ms, the mean is 56 ms. */
static int64_t job_ns(uint64_t number) {
    double share = (double)(mix(number) >> 11) / (double)(1ULL << 53);
    for (int i = 0; i < 3; i++) share *= share;
    return (int64_t)((JOB_MS_MIN + (JOB_MS_MAX - JOB_MS_MIN) * share) * MS);
}

/* The best that can be done without knowing how long a job takes: each goes to the worker that is free first.
 * Another order of the jobs may take less time, by chance. */
static int64_t best_ns(void) {
    int64_t *free_ns = allocate((size_t)settings.clients * sizeof *free_ns), end = 0;
    for (int64_t number = 1; number <= settings.backlog; number++) {
        int first = 0;
        for (int i = 1; i < settings.clients; i++)
            if (free_ns[i] < free_ns[first]) first = i;
        free_ns[first] += job_ns((uint64_t)number);
        if (free_ns[first] > end) end = free_ns[first];
    }
    free(free_ns);
    return end;
}

static void begin_job(Hand *self) {
    Message message = await_message(self->conn);
    int64_t now = now_ns();
    idle.count[bucket_of(now - self->since_ns)]++;
    last_start_ns = now;
    *self = (Hand){self->conn, message.tag, now + job_ns(message.sequence)};
}

static void end_job(Hand *self) {
    put_ack(self->conn, self->tag, false);
    flush(self->conn);
    *self = (Hand){self->conn, 0, now_ns()};
    if (self->conn->in_end > self->conn->in_start) begin_job(self); /* it was prefetched */
}

/* Waits for the next job that comes or ends. */
static void wait_for_jobs(struct pollfd *polled, int64_t deadline_ns) {
    int64_t next_ns = deadline_ns;
    for (int i = 0; i < settings.clients; i++) {
        polled[i] = (struct pollfd){.fd = hands[i].tag == 0 ? hands[i].conn->fd : -1, .events = POLLIN};
        if (hands[i].tag != 0 && hands[i].since_ns < next_ns) next_ns = hands[i].since_ns;
    }
    int64_t span_ns = next_ns - now_ns();
    if (span_ns < 0) span_ns = 0;
    struct timespec span = {span_ns / 1000000000, span_ns % 1000000000};
    if (ppoll(polled, (nfds_t)settings.clients, &span, NULL) == -1 && errno != EINTR) fail("poll: %s", strerror(errno));
}

/* A round trip is a request that the group of the queue must commit. The workers purge the empty queue in turn, as
 * often in a second as they ended jobs. */
static void measure_trips(void) {
    for (int i = 0; i < TRIPS; i++) {
        Conn *conn = hands[i % settings.clients].conn;
        sleep_s(TRIP_GAP_MS / 1e3);
        int64_t began = now_ns();
        purge_by(conn);
        trips.count[bucket_of(now_ns() - began)]++;
    }
}

void work_job(void) {
    char queue[NAME_BYTES_MAX];
    queue_name(queue, 0);
    hands = allocate((size_t)settings.clients * sizeof *hands);
    struct pollfd *polled = allocate((size_t)settings.clients * sizeof *polled);
    for (int i = 0; i < settings.clients; i++) hands[i].conn = dial(i);
    int64_t began = now_ns(), deadline_ns = began + (int64_t)(settings.seconds * 1e9), done = 0;
    for (int i = 0; i < settings.clients; i++) {
        start_consumer(hands[i].conn, queue, 1, false);
        hands[i].since_ns = now_ns();
        bool has_come_too = hands[i].conn->in_end > hands[i].conn->in_start;
        if (has_come_too) begin_job(&hands[i]);
    }
    while (done < settings.backlog) {
        wait_for_jobs(polled, deadline_ns);
        int64_t now = now_ns();
        if (now >= deadline_ns) fail("only %lld of %lld jobs were done in %.0f s", (long long)done, (long long)settings.backlog, settings.seconds);
        for (int i = 0; i < settings.clients; i++) {
            if (hands[i].tag == 0 && polled[i].revents != 0) begin_job(&hands[i]);
            else if (hands[i].tag != 0 && hands[i].since_ns <= now) {
                end_job(&hands[i]);
                done++;
            }
        }
    }
    double seconds = (double)(now_ns() - began) / 1e9;
    /* Who got no more jobs was idle while others waited to be begun. */
    for (int i = 0; i < settings.clients; i++)
        if (hands[i].since_ns < last_start_ns) idle.count[bucket_of(last_start_ns - hands[i].since_ns)]++;
    measure_trips();
    report_histogram("trip_latency", &trips);
    report_number("seconds", seconds);
    report_number("done", (double)done);
    report_number("rate", (double)done / seconds);
    report_number("over_best", seconds * 1e9 / (double)best_ns());
    report_histogram("idle_latency", &idle);
    for (int i = 0; i < settings.clients; i++) hang_up(hands[i].conn);
}
