/* Producers and consumers on epoll: one thread for all producers, one for all consumers.
 *
 * A producer encodes all that it may send, and writes it as one burst. Each body begins with a stamp:
 *   u64 time of sending in ns | u32 producer | u32 run | u64 sequence, from 1 (STAMP_... in load.h)
 * With a rate the stamp is the time when the message was due, so a broker that stalls the producer pays for it.
 * A consumer reads the clock once for all that one read brought, and acks what that read completed.
 */
#include "traffic.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

enum { BURST_BYTES = 262144, EVENTS_MAX = 64, IDLE_MS = 20, AHEAD_POLL_MS = 5, PARTS = 6 };

typedef struct {
    pthread_t thread;
    int first, step;
} Worker;

static const Protocol *protocol;
static Producer *producers;
static Consumer *consumers;
static Histogram latency, confirm_latency;
static Histogram part_latencies[PARTS];  /* of each sixth of the measured time */
static Histogram *volatile part_latency; /* the one whose time is now, or NULL */
static volatile bool is_measuring, is_stopping, is_over;
static uint32_t run_id;
static pthread_barrier_t ready;

/* -- producers -------------------------------------------------------------------------------------- */

static void open_producer(Producer *self, int number) {
    self->number = (uint32_t)number;
    int queue = number % settings.queues;
    int host = settings.publish_at < 0 ? (settings.queues == 1 ? number : queue) : settings.publish_at + number;
    self->seq_max = INT64_MAX;
    protocol->open_producer(self, host);
    self->sent_ns = allocate((size_t)(settings.window + 1) * sizeof *self->sent_ns);
    self->is_open = allocate((size_t)(settings.window + 1) * sizeof *self->is_open);
    self->burst.frame_bytes_max = self->conn->frame_bytes_max;
}

/* How many messages may go now. */
static int64_t allowed(const Producer *self, int64_t now) {
    if (is_stopping) return 0;
    int64_t can = 1 + BURST_BYTES / (settings.size + 100);
    if (settings.window > 0 && settings.window - (self->seq - self->done) < can) can = settings.window - (self->seq - self->done);
    if (self->limit - self->published < can) can = self->limit - self->published;
    if (self->seq_max - self->seq < can) can = self->seq_max - self->seq;
    if (settings.ahead > 0) {
        int64_t room = settings.ahead - (self->published - consumers[self->number].consumed);
        if (room < can) can = room;
    }
    if (settings.rate > 0) {
        int64_t due = (int64_t)((double)(now - self->began_ns) / 1e9 * settings.rate / settings.producers) - self->published;
        if (due < can) can = due;
    }
    return can;
}

static void encode_burst(Producer *self, int64_t count, int64_t now) {
    double gap_ns = settings.rate > 0 ? 1e9 * settings.producers / settings.rate : 0;
    self->burst.out_end = self->taken = 0;
    for (int64_t i = 0; i < count; i++) {
        self->seq++;
        self->published++;
        Content content;
        make_content(&content, (int)self->number, (uint64_t)self->seq, run_id);
        size_t body = protocol->put_message(&self->burst, &content);
        uint8_t *at = self->burst.out + body;
        int64_t stamp = gap_ns > 0 ? self->began_ns + (int64_t)((double)self->published * gap_ns) : now;
        set64(at + STAMP_TIME, (uint64_t)stamp);
        set32(at + STAMP_PRODUCER, self->number);
        set32(at + STAMP_RUN, run_id);
        set64(at + STAMP_SEQUENCE, (uint64_t)self->seq);
        if (settings.window > 0) {
            self->sent_ns[self->seq % settings.window] = stamp;
            self->is_open[self->seq % settings.window] = true;
        }
    }
}

static void watch(int epoll, int operation, int fd, void *who, bool in, bool out) {
    struct epoll_event event = {(in ? (uint32_t)EPOLLIN : 0) | (out ? (uint32_t)EPOLLOUT : 0), {.ptr = who}};
    if (epoll_ctl(epoll, operation, fd, &event) == -1) fail("epoll: %s", strerror(errno));
}

static void produce(Producer *self, int epoll) {
    bool is_full = false;
    /* A few rounds at most, so that confirms are read too. */
    for (int turn = 0; turn < 4 && !is_full; turn++) {
        if (self->taken == self->burst.out_end) {
            int64_t now = now_ns(), can = allowed(self, now);
            if (can <= 0) break;
            encode_burst(self, can, now);
        }
        ssize_t count = transmit(self->conn, self->burst.out + self->taken, self->burst.out_end - self->taken, MSG_DONTWAIT);
        if (count > 0) self->taken += (size_t)count;
        else if (errno == EAGAIN || errno == EWOULDBLOCK) is_full = true;
        else fail("a producer lost its connection: %s", strerror(errno));
    }
    bool wants_out = self->taken < self->burst.out_end || (settings.rate <= 0 && allowed(self, 0) > 0);
    if (wants_out != self->wants_out) {
        watch(epoll, EPOLL_CTL_MOD, self->conn->fd, self, true, wants_out);
        self->wants_out = wants_out;
    }
    if (self->timer != -1) {
        int64_t due = self->began_ns + (int64_t)((double)(self->published + 1) * 1e9 * settings.producers / settings.rate);
        /* A timer in the past would spin, and take the broker's CPU, while only the broker can make room. */
        bool is_blocked = is_stopping || is_full || self->seq >= self->seq_max ||
                          (settings.window > 0 && self->seq - self->done >= settings.window);
        if (is_blocked) due = 0;
        struct itimerspec at = {.it_value = {due / 1000000000, due % 1000000000}};
        timerfd_settime(self->timer, TFD_TIMER_ABSTIME, &at, NULL);
    }
}

void settle(Producer *self, int64_t first, int64_t last, bool is_confirmed, int64_t now) {
    if (last > self->seq) fail("message %lld was confirmed, but not sent", (long long)last);
    int64_t settled = 0;
    for (int64_t seq = first > self->done ? first : self->done + 1; seq <= last; seq++) {
        bool *is_open = &self->is_open[seq % settings.window];
        if (!*is_open) continue;
        *is_open = false;
        settled++;
        if (is_measuring) confirm_latency.count[bucket_of(now - self->sent_ns[seq % settings.window])]++;
    }
    while (self->done < self->seq && !self->is_open[(self->done + 1) % settings.window]) self->done++;
    if (is_confirmed) self->confirmed += settled;
    else self->nacked += settled;
}

static void read_confirms(Producer *self) {
    if (fill(self->conn, MSG_DONTWAIT) == 0) fail("the broker closed the connection of a producer");
    protocol->take_confirms(self, now_ns());
}

static void *produce_all(void *argument) {
    Worker *worker = argument;
    int epoll = epoll_create1(0);
    pthread_barrier_wait(&ready);
    for (int i = worker->first; i < settings.producers; i += worker->step) {
        Producer *self = &producers[i];
        self->began_ns = now_ns();
        self->timer = -1;
        self->wants_out = false;
        watch(epoll, EPOLL_CTL_ADD, self->conn->fd, self, true, false);
        if (settings.rate > 0) {
            self->timer = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK);
            watch(epoll, EPOLL_CTL_ADD, self->timer, self, true, false);
        }
        produce(self, epoll);
    }
    struct epoll_event events[EVENTS_MAX];
    while (!is_over) {
        int count = epoll_wait(epoll, events, EVENTS_MAX, settings.ahead > 0 ? AHEAD_POLL_MS : IDLE_MS);
        for (int i = 0; i < count; i++) {
            Producer *self = events[i].data.ptr;
            /* A timer and a socket look alike here; to read both costs one call that would block. */
            if (self->timer != -1) {
                uint64_t ticks;
                (void)!read(self->timer, &ticks, sizeof ticks);
            }
            if (self->timer != -1 || !(events[i].events == EPOLLOUT)) read_confirms(self);
            produce(self, epoll);
        }
        /* No event tells a producer that its consumer has made room. */
        for (int i = worker->first; settings.ahead > 0 && i < settings.producers; i += worker->step) produce(&producers[i], epoll);
    }
    for (int i = worker->first; settings.rate > 0 && i < settings.producers; i += worker->step) close(producers[i].timer);
    close(epoll);
    return NULL;
}

/* -- consumers -------------------------------------------------------------------------------------- */

static void open_consumer(Consumer *self, int number) {
    int queue = number % settings.queues;
    int host = settings.consume_at < 0 ? (settings.queues == 1 ? number : queue) : settings.consume_at + number;
    protocol->open_consumer(self, host, queue);
    self->last = allocate((size_t)(settings.producers + 1) * sizeof *self->last);
}

static void ack(Consumer *self, bool is_multiple) {
    protocol->acknowledge(self, is_multiple);
    self->acked = self->tag;
}

void take_stamp(Consumer *self, const uint8_t *at, int64_t now) {
    uint64_t seq = get64(at + STAMP_SEQUENCE);
    if (settings.producers == 0) { /* a replay of one producer's messages has neither a gap nor a repetition */
        self->disorder += seq != self->last[0] + 1;
        self->last[0] = seq;
        return;
    }
    if (get32(at + STAMP_RUN) != run_id) {
        self->strays++;
        return;
    }
    uint32_t producer = get32(at + STAMP_PRODUCER);
    unsigned bucket = bucket_of(now - (int64_t)get64(at + STAMP_TIME));
    Histogram *part = part_latency;
    if (is_measuring) latency.count[bucket]++;
    if (part != NULL) part->count[bucket]++;
    if (producer >= (uint32_t)settings.producers || settings.consumers != settings.queues) return;
    if (seq <= self->last[producer]) self->disorder++;
    else self->last[producer] = seq;
}

void message_ended(Consumer *self) {
    self->consumed++;
    if (settings.ack == 1) ack(self, false);
    else if (settings.ack > 0 && self->tag - self->acked >= (uint64_t)settings.ack) ack(self, true);
}

void take_message(Consumer *self, const uint8_t *body, size_t size, int64_t now) {
    if (size != (size_t)settings.size) fail("a body of %zu bytes came instead of %d", size, settings.size);
    take_stamp(self, body, now);
    message_ended(self);
}

static void consume(Consumer *self) {
    if (fill(self->conn, MSG_DONTWAIT) == 0) fail("the broker closed the connection of a consumer");
    protocol->take_deliveries(self, now_ns());
    if (self->conn->out_end > 0) flush(self->conn);
}

static void *consume_all(void *argument) {
    Worker *worker = argument;
    int epoll = epoll_create1(0);
    for (int i = worker->first; i < settings.consumers; i += worker->step)
        watch(epoll, EPOLL_CTL_ADD, consumers[i].conn->fd, &consumers[i], true, false);
    pthread_barrier_wait(&ready);
    /* What came together with the answer to a subscription is in the buffer already, and no event reports it. */
    for (int i = worker->first; i < settings.consumers; i += worker->step) consume(&consumers[i]);
    struct epoll_event events[EVENTS_MAX];
    while (!is_over) {
        int count = epoll_wait(epoll, events, EVENTS_MAX, IDLE_MS);
        for (int i = 0; i < count; i++) consume(events[i].data.ptr);
        if (count > 0 && settings.ack <= 1) continue;
        /* Nothing comes: ack what is left over, lest the prefetch be used up by it. */
        for (int i = worker->first; count == 0 && i < settings.consumers; i += worker->step) {
            Consumer *self = &consumers[i];
            if (settings.ack == 0 || self->tag == self->acked || self->left > 0) continue;
            ack(self, true);
            flush(self->conn);
        }
    }
    close(epoll);
    return NULL;
}

/* -- the run ---------------------------------------------------------------------------------------- */

typedef struct {
    int64_t published, confirmed, nacked, consumed, strays, disorder;
} Totals;

static Totals totals(void) {
    Totals sum = {0};
    for (int i = 0; i < settings.producers; i++) {
        sum.published += producers[i].published;
        sum.confirmed += producers[i].confirmed;
        sum.nacked += producers[i].nacked;
    }
    for (int i = 0; i < settings.consumers; i++) {
        sum.consumed += consumers[i].consumed;
        sum.strays += consumers[i].strays;
        sum.disorder += consumers[i].disorder;
    }
    return sum;
}

static int64_t expected(Totals sum) {
    if (settings.consumers == 0) return 0;
    if (settings.producers == 0) return settings.count;
    return sum.published * (strcmp(settings.exchange, "fanout") == 0 ? settings.queues : 1);
}

static bool is_complete(Totals sum) {
    bool is_confirmed = settings.window == 0 || sum.confirmed + sum.nacked >= sum.published;
    return is_confirmed && (settings.consumers == 0 || sum.consumed - sum.strays >= expected(sum));
}

/* Until everything is confirmed and consumed, or for `seconds`. */
static void wait_until_complete(double seconds) {
    int64_t end = now_ns() + (int64_t)(seconds * 1e9);
    while (now_ns() < end) {
        Totals sum = totals();
        bool is_published = is_stopping || settings.producers == 0 || sum.published >= settings.count;
        if (is_published && is_complete(sum)) return;
        sleep_s(0.001);
    }
}

static Worker *start(void) {
    Worker *workers = allocate((size_t)(settings.threads + 2) * sizeof *workers);
    int sides = settings.threads > 1 ? settings.threads / 2 : 1;
    pthread_barrier_init(&ready, NULL, (unsigned)(2 * sides + 1));
    for (int i = 0; i < 2 * sides; i++) {
        workers[i] = (Worker){.first = i / 2, .step = sides};
        if (pthread_create(&workers[i].thread, NULL, i % 2 ? consume_all : produce_all, &workers[i]) != 0)
            fail("cannot start a thread");
    }
    pthread_barrier_wait(&ready);
    return workers;
}

static void stop(Worker *workers) {
    is_over = true;
    for (int i = 0; i < (settings.threads > 1 ? settings.threads / 2 * 2 : 2); i++) pthread_join(workers[i].thread, NULL);
    pthread_barrier_destroy(&ready);
    free(workers);
}

static bool is_empty(const volatile Histogram *histogram) {
    for (int i = 0; i < BUCKETS; i++)
        if (histogram->count[i] > 0) return false;
    return true;
}

/* The time that is measured, in equal parts: a queue that grows shows as a rise from part to part. A part in which
 * nothing came lasts until a message does, or the longest wait would leave no figure. */
static void measure_for(double seconds) {
    bool is_delivery_due = settings.producers > 0 && settings.consumers > 0;
    int64_t end = now_ns() + (int64_t)((seconds + settings.drain) * 1e9);
    for (int i = 0; i < PARTS; i++) {
        part_latency = &part_latencies[i];
        sleep_s(seconds / PARTS);
        while (is_delivery_due && is_empty(&part_latencies[i]) && now_ns() < end) sleep_s(0.001);
    }
    part_latency = NULL;
}

static void wait_for_eof(void) {
    fputs("measuring\n", stderr);
    while (getchar() != EOF) {}
}

/* Until no more messages wait than may be in flight to the consumers and from the producers, or for `seconds`. */
static void catch_up(double seconds) {
    int64_t began = now_ns(), in_flight = settings.prefetch + (settings.producers > 0 ? settings.window : 0), left;
    double past_s;
    do {
        sleep_s(0.001);
        Totals sum = totals();
        left = settings.backlog + sum.published - sum.consumed;
        past_s = (double)(now_ns() - began) / 1e9;
    } while (left > in_flight && past_s < seconds);
    if (settings.producers == 0) return;
    if (left > in_flight) report_number("left", (double)left);
    else report_number("caught_up_s", past_s);
}

static void report(Totals before, Totals after, Totals end, double seconds) {
    report_number("seconds", seconds);
    report_number("published", (double)end.published);
    report_number("confirmed", (double)end.confirmed);
    report_number("nacked", (double)end.nacked);
    report_number("consumed", (double)end.consumed);
    if (settings.producers > 0) report_number("missing", (double)(expected(end) - end.consumed + end.strays));
    report_number("strays", (double)end.strays);
    report_number("disorder", (double)end.disorder);
    report_number("publish_rate", (double)(after.published - before.published) / seconds);
    report_number("confirm_rate", (double)(after.confirmed - before.confirmed) / seconds);
    report_number("consume_rate", (double)(after.consumed - before.consumed) / seconds);
    int64_t due = expected(after) - expected(before);
    if (settings.producers > 0 && due > 0) report_number("share", (double)(after.consumed - before.consumed) / (double)due);
    report_histogram("latency", &latency);
    const char *keys[PARTS] = {"first_latency", "second_latency", "third_latency", "fourth_latency", "fifth_latency", "last_latency"};
    for (int i = 0; i < PARTS; i++) report_histogram(keys[i], &part_latencies[i]);
    report_histogram("confirm_latency", &confirm_latency);
}

static const Protocol *chosen_protocol(void) {
    if (strcmp(settings.protocol, "amqp091") == 0) return &amqp091;
    bool has_extras = settings.priorities || settings.expiration;
    bool has_more_queues = settings.consumers > 0 && settings.queues > settings.consumers;
    bool is_plain = !has_extras && !has_more_queues && settings.window > 0 && settings.prefetch > 0;
    if (strcmp(settings.protocol, "stream") == 0) {
        if (!is_plain || *settings.exchange != 0 || settings.scatter || settings.ack != 0)
            fail("protocol=stream: needs ack=0, a window, a prefetch, no exchange, and a consumer for each stream");
        return &stream;
    }
    if (!is_plain || strcmp(settings.kind, "quorum") != 0 || !settings.headers || settings.ack < 1)
        fail("protocol=%s: needs headers=1, a window, a prefetch, acks, and a consumer for each plain queue", settings.protocol);
    if (strcmp(settings.protocol, "amqp10") == 0) return &amqp10;
    if (strcmp(settings.protocol, "stomp") == 0) return &stomp;
    fail("protocol: amqp091, amqp10, stomp or stream");
}

static void open_clients(void) {
    protocol = chosen_protocol();
    if (settings.size < STAMP_BYTES) fail("size: at least %d", STAMP_BYTES);
    bool is_paired = settings.producers == settings.queues && settings.consumers == settings.queues;
    if (settings.ahead > 0 && !is_paired) fail("ahead: needs one producer and one consumer for each queue");
    make_noise();
    producers = allocate((size_t)(settings.producers + 1) * sizeof *producers);
    consumers = allocate((size_t)(settings.consumers + 1) * sizeof *consumers);
    for (int i = 0; i < settings.consumers; i++) open_consumer(&consumers[i], i);
    for (int i = 0; i < settings.consumers; i++)
        while (consumers[i].awaited > 0) {
            poll(&(struct pollfd){consumers[i].conn->fd, POLLIN, 0}, 1, IDLE_MS);
            consume(&consumers[i]);
        }
    for (int i = 0; i < settings.producers; i++) open_producer(&producers[i], i);
}

/* What an earlier run has left in the queues will count as strays. */
static void reset_counts(void) {
    run_id = (uint32_t)mix((uint64_t)now_ns());
    is_stopping = is_over = false;
    latency = confirm_latency = (Histogram){0};
    memset(part_latencies, 0, sizeof part_latencies);
    for (int i = 0; i < settings.consumers; i++) consumers[i].consumed = consumers[i].strays = consumers[i].disorder = 0;
    for (int i = 0; i < settings.producers; i++) {
        producers[i].published = producers[i].confirmed = producers[i].nacked = 0;
        producers[i].limit = settings.count > 0 ? settings.count / settings.producers + (i < settings.count % settings.producers) : INT64_MAX;
    }
}

/* A broker may do work for the first message of a connection, which belongs to connecting. */
static void send_first_messages(void) {
    int64_t count = settings.count;
    settings.count = settings.producers;
    reset_counts();
    Worker *workers = start();
    wait_until_complete(settings.drain);
    stop(workers);
    settings.count = count;
}

static void run(void) {
    reset_counts();
    await_cue();
    Worker *workers = start();
    if (settings.count == 0) sleep_s(settings.warmup);
    Totals before = totals();
    if (settings.count > 0) before = (Totals){0};
    int64_t began = now_ns();
    double used_s = broker_cpu_s();
    is_measuring = true;
    if (settings.count > 0) wait_until_complete(settings.seconds);
    else if (settings.backlog > 0) catch_up(settings.seconds);
    else if (settings.until_eof) wait_for_eof();
    else measure_for(settings.seconds);
    is_measuring = false;
    Totals after = totals();
    double seconds = (double)(now_ns() - began) / 1e9;
    if (*settings.pids != 0) report_number("core_percent", 100 * (broker_cpu_s() - used_s) / seconds);
    is_stopping = true;
    tell_measured();
    if (settings.producers > 0) wait_until_complete(settings.drain);
    stop(workers);
    report(before, after, totals(), seconds);
}

static void close_clients(void) {
    for (int i = 0; i < settings.consumers; i++) protocol->begin_close(consumers[i].conn);
    for (int i = 0; i < settings.producers; i++) protocol->begin_close(producers[i].conn);
    for (int i = 0; i < settings.consumers; i++) protocol->finish_close(consumers[i].conn);
    for (int i = 0; i < settings.producers; i++) protocol->finish_close(producers[i].conn);
}

void traffic(void) {
    open_clients();
    if (settings.cued) send_first_messages();
    run();
    close_clients();
}

/* Keeps its clients, and does one run for each line of stdin. A line sets `rate`, `count`, `seconds` or `warmup`. */
void session(void) {
    open_clients();
    for (char line[NAME_BYTES_MAX]; fgets(line, sizeof line, stdin) != NULL; report_start()) {
        for (char *pair = strtok(line, " \n"); pair != NULL; pair = strtok(NULL, " \n")) set(pair);
        run();
        report_end();
    }
    close_clients();
}
