/* MQTT traffic: each producer has a topic, and the consumers are dealt out to the topics, or one takes them all.
 *
 * The job fails unless every consumer gets every message of its topic, once and in order. The warm-up and the
 * measurement both end with nothing in flight, so the broker's CPU time belongs to exactly the counted deliveries.
 */
#include "mqtt.h"

#include <stdlib.h>
#include <string.h>

static Client *producers, *consumers;
static int64_t *delivered; /* by producer */
static int64_t deliveries;
static int fan; /* consumers of one topic */
static Histogram latency;

static void topic_name(char *into, int producer) { snprintf(into, NAME_BYTES_MAX, "%s/%d", settings.name, producer); }

static void on_message(Client *consumer, const uint8_t *payload, size_t size) {
    uint32_t producer = size == (size_t)settings.size ? get32(payload + STAMP_PRODUCER) : UINT32_MAX;
    if (settings.wildcard ? producer >= (uint32_t)settings.producers : producer != (uint32_t)(consumer->number % settings.producers))
        fail("consumer %d got a message that was not for it", consumer->number);
    int64_t sequence = (int64_t)get64(payload + STAMP_SEQUENCE);
    int64_t expected = settings.wildcard ? delivered[producer] : consumer->received;
    if (sequence != expected)
        fail("consumer %d got message %lld instead of %lld", consumer->number, (long long)sequence, (long long)expected);
    latency.count[bucket_of(now_ns() - (int64_t)get64(payload + STAMP_TIME))]++;
    delivered[producer]++;
    deliveries++;
}

/* Messages that are not yet acknowledged, or not yet with all consumers. */
static int64_t in_flight(int producer) {
    const Client *client = &producers[producer];
    int64_t done = delivered[producer] / fan;
    return client->sent - (settings.qos && client->acked < done ? client->acked : done);
}

/* Publishes as many as the window allows, up to `count_max`; returns how many. */
static int64_t publish(int producer, int64_t count_max, int64_t due_ns) {
    static uint8_t *payload;
    static uint64_t published;
    if (payload == NULL) payload = allocate((size_t)settings.size);
    int64_t room = settings.window - in_flight(producer), count = room < count_max ? room : count_max;
    if (count <= 0) return 0;
    char topic[NAME_BYTES_MAX];
    topic_name(topic, producer);
    for (int64_t i = 0; i < count; i++) {
        memcpy(payload, noise(published++), (size_t)settings.size);
        set64(payload + STAMP_TIME, (uint64_t)due_ns);
        set32(payload + STAMP_PRODUCER, (uint32_t)producer);
        set64(payload + STAMP_SEQUENCE, (uint64_t)producers[producer].sent);
        put_publish(&producers[producer], topic, payload, settings.qos, false);
    }
    send_output(&producers[producer]);
    return count;
}

/* With a rate, the producers take turns. */
static void run_for(double seconds) {
    int64_t began = now_ns(), end = began + (int64_t)(seconds * 1e9), sent = 0;
    for (int64_t now = began; now < end; now = now_ns()) {
        if (settings.rate == 0) {
            for (int i = 0; i < settings.producers; i++)
                if (in_flight(i) < settings.window) publish(i, INT64_MAX, now_ns());
            poll_clients(end);
            continue;
        }
        int64_t due_ns;
        while ((due_ns = began + (int64_t)((double)sent * 1e9 / settings.rate)) <= now &&
               publish((int)(sent % settings.producers), 1, due_ns))
            sent++;
        poll_clients(due_ns <= now ? end : due_ns);
    }
    for (int i = 0; i < settings.producers; i++)
        while (in_flight(i) > 0) poll_clients(INT64_MAX);
}

/* A consumer is on the host after that of its producer. */
static void join_all(void) {
    char topic[NAME_BYTES_MAX];
    for (int i = 0; i < settings.consumers; i++) {
        if (settings.wildcard) snprintf(topic, sizeof topic, "%s/+", settings.name);
        else topic_name(topic, i % settings.producers);
        join(&consumers[i], "c", i, i + 1, settings.kept, topic);
        consumers[i].on_publish = on_message;
        await_joins(settings.clients - 1);
    }
    for (int i = 0; i < settings.producers; i++) {
        join(&producers[i], "p", i, i, false, NULL);
        await_joins(settings.clients - 1);
    }
    await_joins(0);
}

static void leave_all(void) {
    for (int i = 0; i < settings.producers; i++) leave(&producers[i]);
    for (int i = 0; i < settings.consumers; i++) leave(&consumers[i]);
    for (int i = 0; settings.kept && i < settings.consumers; i++) { /* a clean session ends the kept one */
        join(&consumers[i], "c", i, i + 1, false, NULL);
        await_joins(0);
        leave(&consumers[i]);
    }
}

void mqtt_job(void) {
    if (settings.size < STAMP_BYTES) fail("size: at least %d", STAMP_BYTES);
    if (settings.wildcard && settings.consumers != 1) fail("wildcard: with one consumer only");
    if (settings.producers < 1 || settings.consumers < 1 || (!settings.wildcard && settings.consumers % settings.producers != 0))
        fail("consumers: a multiple of the producers");
    fan = settings.wildcard ? 1 : settings.consumers / settings.producers;
    producers = allocate((size_t)settings.producers * sizeof *producers);
    consumers = allocate((size_t)settings.consumers * sizeof *consumers);
    delivered = allocate((size_t)settings.producers * sizeof *delivered);
    make_noise();
    join_all();
    await_cue();
    run_for(settings.warmup);
    deliveries = 0;
    latency = (Histogram){0};
    int64_t began = now_ns();
    double used_s = broker_cpu_s();
    run_for(settings.seconds);
    report_number("cpu_us", (broker_cpu_s() - used_s) * 1e6 / (double)deliveries);
    report_number("consume_rate", (double)deliveries * 1e9 / (double)(now_ns() - began));
    report_number("consumed", (double)deliveries);
    report_histogram("latency", &latency);
    tell_measured();
    leave_all();
}
