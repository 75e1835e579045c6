/* A fleet over MQTT: devices that connect at once and then only ping, and their retained messages. */
#include "mqtt.h"

#include <stdlib.h>
#include <string.h>

enum { PROBE_EVERY_NS = 2000000, SAMPLE_EVERY_NS = 5000000, TOPICS_PER_LEVEL = 100 };

static void device_topic(char *into, int64_t number) {
    snprintf(into, NAME_BYTES_MAX, "%s/%lld/%lld/state", settings.name, (long long)(number / TOPICS_PER_LEVEL),
             (long long)number);
}

/* A client that was there before the others, and sends messages to itself, one at a time. */
static Client probe;
static int64_t probed_ns, pause_ns;

static void on_probe(Client *client, const uint8_t *payload, size_t size) {
    (void)client, (void)payload, (void)size;
    int64_t trip_ns = now_ns() - probed_ns;
    if (trip_ns > pause_ns) pause_ns = trip_ns;
}

static void poll_with_probe(const uint8_t *payload) {
    if (probe.received == probe.sent && now_ns() >= probed_ns + PROBE_EVERY_NS) {
        probed_ns = now_ns();
        put_publish(&probe, probe.filter, payload, settings.qos, false);
        send_output(&probe);
    }
    poll_clients(probe.received == probe.sent ? probed_ns + PROBE_EVERY_NS : INT64_MAX);
}

/* Each device has its turn to ping once in a keep alive period, and the turns are evenly spread. */
static Client *devices;
static int64_t began_ns, turns, pings;

/* Takes the turns up to `until_ns`, and returns when the next one is. */
static int64_t ping_due(int joined, int64_t until_ns) {
    for (;; turns++) {
        int64_t due_ns = began_ns + (int64_t)((double)turns * settings.keep_alive * 1e9 / settings.connections);
        if (due_ns > until_ns) return due_ns;
        int number = (int)(turns % settings.connections);
        if (number >= joined || devices[number].awaited) continue;
        ping(&devices[number]);
        pings++;
    }
}

/* `clients` handshakes are under way at any time. This program must not make the pause, so it opens a few in a row. */
static void storm(void) {
    enum { JOINS_IN_A_ROW = 50 };
    uint8_t *payload = allocate((size_t)settings.size);
    char topic[NAME_BYTES_MAX];
    for (int joined = 0; joined < settings.connections || totals.joining > 0;) {
        for (int i = 0; i < JOINS_IN_A_ROW && joined < settings.connections && totals.joining < settings.clients; i++) {
            device_topic(topic, joined);
            join(&devices[joined], "d", joined, 0, false, topic);
            joined++;
        }
        ping_due(joined, now_ns());
        poll_with_probe(payload);
    }
    report_number("joined_s", (double)(now_ns() - began_ns) * 1e-9);
    while (probe.received < probe.sent || (settings.qos && probe.acked < probe.sent)) poll_clients(INT64_MAX);
    report_number("pause_ms", (double)pause_ns * 1e-6);
}

void devices_job(void) {
    if (settings.keep_alive < 1) fail("keep_alive: at least 1");
    devices = allocate((size_t)settings.connections * sizeof *devices);
    join(&probe, "probe", 0, 0, false, settings.name);
    probe.on_publish = on_probe;
    await_joins(0);
    double rss_bytes = broker_rss_bytes();
    began_ns = now_ns();
    storm();
    leave(&probe);
    int64_t idle_ns = now_ns(), end = idle_ns + (int64_t)(settings.seconds * 1e9);
    double used_s = broker_cpu_s();
    while (now_ns() < end) poll_clients(ping_due(settings.connections, now_ns()));
    ping_due(settings.connections, end); /* this program may have been kept from the last turns */
    report_number("core_percent", (broker_cpu_s() - used_s) * 1e11 / (double)(now_ns() - idle_ns));
    report_number("device_kib", (broker_rss_bytes() - rss_bytes) / 1024 / settings.connections);
    while (totals.pongs < pings) poll_clients(INT64_MAX);
    report_number("pings", (double)pings);
    report_number("devices", settings.connections);
    report_number("keep_alive_s", settings.keep_alive);
}

void retain_job(void) {
    if (settings.size < STAMP_BYTES) fail("size: at least %d", STAMP_BYTES);
    make_noise();
    Client publisher;
    join(&publisher, "p", 0, 0, false, NULL);
    await_joins(0);
    uint8_t *payload = allocate((size_t)settings.size);
    char topic[NAME_BYTES_MAX];
    int64_t began = now_ns();
    while (publisher.acked < settings.count) {
        while (publisher.sent < settings.count && publisher.sent - publisher.acked < settings.window) {
            device_topic(topic, publisher.sent);
            memcpy(payload, noise((uint64_t)publisher.sent), (size_t)settings.size);
            set64(payload + STAMP_SEQUENCE, (uint64_t)publisher.sent);
            put_publish(&publisher, topic, payload, 1, true);
        }
        send_output(&publisher);
        poll_clients(INT64_MAX);
    }
    report_number("confirm_rate", (double)settings.count * 1e9 / (double)(now_ns() - began));
    leave(&publisher);
}

static bool *is_seen;

static void on_retained(Client *client, const uint8_t *payload, size_t size) {
    (void)client;
    uint64_t number = size == (size_t)settings.size ? get64(payload + STAMP_SEQUENCE) : UINT64_MAX;
    if (number >= (uint64_t)settings.count) fail("a retained message came that nobody sent");
    if (is_seen[number]) fail("retained message %llu came twice", (unsigned long long)number);
    is_seen[number] = true;
}

/* One wildcard over what `retain` stored. It fails unless each message comes once. */
void replay_job(void) {
    if (settings.size < STAMP_BYTES) fail("size: at least %d", STAMP_BYTES);
    is_seen = allocate((size_t)settings.count);
    char filter[NAME_BYTES_MAX];
    snprintf(filter, sizeof filter, "%s/#", settings.name);
    double before = broker_rss_bytes(), peak = before;
    int64_t began = now_ns(), sampled = began;
    Client subscriber;
    join(&subscriber, "c", 0, 0, false, filter);
    subscriber.on_publish = on_retained;
    while (subscriber.received < settings.count) {
        poll_clients(sampled + SAMPLE_EVERY_NS);
        if (now_ns() < sampled + SAMPLE_EVERY_NS && subscriber.received < settings.count) continue;
        sampled = now_ns();
        double rss_bytes = broker_rss_bytes();
        if (rss_bytes > peak) peak = rss_bytes;
    }
    report_number("seconds", (double)(now_ns() - began) * 1e-9);
    report_number("delivered", (double)subscriber.received);
    report_number("growth_mib", (peak - before) / (1 << 20));
    leave(&subscriber);
}
