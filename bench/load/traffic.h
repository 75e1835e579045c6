/* What traffic.c, which counts and times, shares with the protocols that carry its messages. */
#ifndef TRAFFIC_H
#define TRAFFIC_H

#include "load.h"

typedef struct {
    Conn *conn;
    void *state;               /* of its protocol */
    uint32_t number;
    int timer;                 /* with a rate: wakes when the next message is due */
    Conn burst;                /* its `out` has the encoded messages */
    size_t taken;              /* of those bytes, by the socket */
    int64_t seq, done;         /* published, confirmed without a gap */
    int64_t seq_max;           /* as far as the broker has granted credit */
    int64_t limit;             /* most to publish in this run */
    int64_t *sent_ns;          /* by sequence modulo window */
    bool *is_open;
    int64_t began_ns;
    bool wants_out;
    volatile int64_t published, confirmed, nacked;
} Producer;

typedef struct {
    Conn *conn;
    uint64_t tag, acked;       /* deliveries are numbered from 1 */
    void *state;               /* of its protocol */
    uint64_t left;             /* bytes of the body still to come */
    int awaited;               /* answers to its subscriptions that are still to come */
    bool is_first;             /* the next body frame begins with the stamp */
    uint64_t *last;            /* newest sequence of each producer */
    volatile int64_t consumed, strays, disorder; /* strays: of those consumed, not from the producers of this run */
} Consumer;

/* The `take_` functions handle all complete frames in the connection's buffer, and call those below. */
typedef struct {
    void (*open_producer)(Producer *self, int host);
    size_t (*put_message)(Conn *into, const Content *content); /* returns where the body begins */
    void (*take_confirms)(Producer *self, int64_t now);
    void (*open_consumer)(Consumer *self, int host, int queue);
    void (*take_deliveries)(Consumer *self, int64_t now);
    void (*acknowledge)(Consumer *self, bool is_multiple); /* the deliveries after `acked`, up to `tag`; NULL: it has no acks */
    void (*begin_close)(Conn *conn);
    void (*finish_close)(Conn *conn);
} Protocol;

extern const Protocol amqp091, amqp10, stomp, stream;

/* The sections of AMQP 1.0 behind the header, which the stream protocol carries too. They end with the body. */
void put_bare_message(Conn *into, const Content *content);

void settle(Producer *self, int64_t first, int64_t last, bool is_confirmed, int64_t now);
/* A whole message; or, for one in several frames, its start and its end. */
void take_message(Consumer *self, const uint8_t *body, size_t size, int64_t now);
void take_stamp(Consumer *self, const uint8_t *at, int64_t now);
void message_ended(Consumer *self);

#endif
