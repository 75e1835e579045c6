/* What a producer publishes. Key, properties and body follow from its number and the sequence of the message. */
#include "load.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { NOISE_BYTES = 8 << 20, TENANTS = 1000, TEXT_BYTES = 64 };
enum { CONTENT_TYPE = 1 << 15, HEADERS = 1 << 13, DELIVERY_MODE = 1 << 12, PRIORITY = 1 << 11 };
enum { EXPIRATION = 1 << 8, MESSAGE_ID = 1 << 7, TIMESTAMP = 1 << 6, TYPE = 1 << 5 };

static uint8_t *pool;

uint64_t mix(uint64_t number) {
    uint64_t mixed = number * 0x9E3779B97F4A7C15;
    mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9;
    mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB;
    return mixed ^ mixed >> 31;
}

void make_noise(void) {
    size_t bytes = NOISE_BYTES + (size_t)settings.size;
    pool = allocate(bytes + 8);
    for (size_t at = 0; at < bytes; at += 8) set64(pool + at, mix(at + 1));
}

const uint8_t *noise(uint64_t number) { return pool + number * (uint64_t)settings.size % NOISE_BYTES; }

static void routing_key(char *into, int producer, uint64_t sequence, uint64_t id) {
    int queue = (int)(((uint64_t)producer + (settings.scatter ? sequence : 0)) % (uint64_t)settings.queues);
    if (settings.bindings > 0) {
        uint64_t first = (uint64_t)producer * (uint64_t)settings.bindings / (uint64_t)settings.producers;
        binding_key(into, (int)((first + sequence - 1) % (uint64_t)settings.bindings));
    } else if (settings.own_keys) snprintf(into, NAME_BYTES_MAX, "%s-%d.%" PRIu64 ".created", settings.name, queue, id);
    else if (settings.dead) source_name(into, queue);
    else queue_name(into, queue);
}

/* A `traceparent` of W3C Trace Context, and a tenant. */
static void put_headers(Conn *into, uint64_t id) {
    char text[TEXT_BYTES];
    size_t table = into->out_end;
    put32(into, 0);
    snprintf(text, sizeof text, "00-%016" PRIx64 "%016" PRIx64 "-%016" PRIx64 "-01", mix(id), mix(~id), mix(mix(id)));
    put_text(into, "traceparent", text);
    snprintf(text, sizeof text, "tenant-%d", (int)(mix(id) % TENANTS));
    put_text(into, "tenant", text);
    set32(into->out + table, (uint32_t)(into->out_end - table - 4));
}

static void put_properties(Conn *into, uint64_t sequence, uint64_t id) {
    char text[TEXT_BYTES];
    bool is_persistent = strcmp(settings.kind, "transient") != 0;
    put16(into, (settings.headers ? CONTENT_TYPE | HEADERS | MESSAGE_ID | TIMESTAMP | TYPE : 0) |
                    (is_persistent ? DELIVERY_MODE : 0) | (settings.priorities > 0 ? PRIORITY : 0) |
                    (settings.expiration > 0 ? EXPIRATION : 0));
    if (settings.headers) {
        put_short(into, "application/json");
        put_headers(into, id);
    }
    if (is_persistent) put8(into, 2);
    if (settings.priorities > 0) put8(into, (unsigned)(sequence % (uint64_t)(settings.priorities + 1)));
    if (settings.expiration > 0) {
        snprintf(text, sizeof text, "%d", settings.expiration + (int)(mix(id) % (uint64_t)(settings.expiration_spread + 1)));
        put_short(into, text);
    }
    if (settings.headers) {
        snprintf(text, sizeof text, "%016" PRIx64, mix(id));
        put_short(into, text);
        put64(into, (uint64_t)time(NULL));
        put_short(into, "OrderCreated");
    }
}

size_t put_numbered_message(Conn *into, int producer, uint64_t sequence, uint32_t run) {
    char exchange[NAME_BYTES_MAX], key[NAME_BYTES_MAX];
    uint64_t id = ((uint64_t)run << 24) + sequence * (uint64_t)settings.producers + (uint64_t)producer;
    if (*settings.exchange != 0) exchange_name(exchange);
    routing_key(key, producer, sequence, id);
    size_t start = method_open(into, 1, 60, 40);
    put16(into, 0);
    put_short(into, *settings.exchange != 0 ? exchange : "");
    put_short(into, key);
    put8(into, 0);
    frame_close(into, start);
    start = frame_open(into, FRAME_HEADER, 1);
    put16(into, 60);
    put16(into, 0);
    put64(into, (uint64_t)settings.size);
    put_properties(into, sequence, id);
    frame_close(into, start);
    size_t size = (size_t)settings.size, part_max = into->frame_bytes_max - FRAME_OVERHEAD, body = 0;
    for (size_t at = 0; at < size; at += part_max) {
        start = frame_open(into, FRAME_BODY, 1);
        if (at == 0) body = start;
        put(into, noise(id) + at, size - at < part_max ? size - at : part_max);
        frame_close(into, start);
    }
    return body;
}
