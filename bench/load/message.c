/* What a producer publishes. Key, properties and body follow from its number and the sequence of the message. */
#include "load.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { NOISE_BYTES = 8 << 20, TENANTS = 1000 };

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
    if (settings.own_keys) snprintf(into, NAME_BYTES_MAX, "%s-%d.%" PRIu64 ".created", settings.name, queue, id);
    else if (settings.dead) source_name(into, queue);
    else queue_name(into, queue);
}

void make_content(Content *into, int producer, uint64_t sequence, uint32_t run) {
    uint64_t id = ((uint64_t)run << 24) + sequence * (uint64_t)settings.producers + (uint64_t)producer;
    into->sequence = sequence;
    into->id = id;
    *into->exchange = 0;
    if (*settings.exchange != 0) exchange_name(into->exchange);
    routing_key(into->key, producer, sequence, id);
    if (!settings.headers) return;
    snprintf(into->message_id, TEXT_BYTES, "%016" PRIx64, mix(id));
    snprintf(into->traceparent, TEXT_BYTES, "00-%016" PRIx64 "%016" PRIx64 "-%016" PRIx64 "-01", mix(id), mix(~id), mix(mix(id)));
    snprintf(into->tenant, TEXT_BYTES, "tenant-%d", (int)(mix(id) % TENANTS));
    into->time_s = (uint64_t)time(NULL);
}
