/* The load generator of the benchmark: a client that costs little, so that the broker is measured.
 *
 *   wire.c     connections and frames, blocking: handshake, declarations, one answer at a time
 *   tls.c      TLS under those connections
 *   message.c  what a producer publishes: keys, properties and bodies
 *   traffic.c  producers and consumers on epoll: bursts, confirms and acks as ranges
 *   amqp091.c, amqp10.c, stomp.c, stream.c   the frames of that traffic in each protocol
 *   jobs.c     everything that is one answer at a time: get, rpc
 *   habits.c   the same for what frameworks repeat: request, count, poll, commit
 *   work.c     jobs of known length for workers that do one after the other
 *   clients.c  thousands of connections on one epoll, without blocking
 *   mqtt*.c    on those, MQTT: packets, traffic, and a fleet of devices
 *   browsers.c on those, STOMP over WebSocket: browsers that reconnect at once
 *   meters.c   CPU time and memory of the broker's processes
 *   main.c     settings (key=value), the choice of the job, the report (one JSON object on stdout)
 */
#ifndef LOAD_H
#define LOAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum { FRAME_METHOD = 1, FRAME_HEADER = 2, FRAME_BODY = 3, FRAME_HEARTBEAT = 8, FRAME_END = 0xCE };
enum { FRAME_OVERHEAD = 8, FRAME_BYTES_MAX = 131072, NAME_BYTES_MAX = 200, TEXT_BYTES = 64 };

#define METHOD(class_id, method_id) ((uint32_t)(class_id) << 16 | (method_id))
#define CONNECTION_START METHOD(10, 10)
#define CONNECTION_TUNE METHOD(10, 30)
#define CONNECTION_OPEN_OK METHOD(10, 41)
#define CONNECTION_CLOSE METHOD(10, 50)
#define CONNECTION_CLOSE_OK METHOD(10, 51)
#define CHANNEL_OPEN_OK METHOD(20, 11)
#define CHANNEL_CLOSE METHOD(20, 40)
#define EXCHANGE_DECLARE_OK METHOD(40, 11)
#define EXCHANGE_DELETE_OK METHOD(40, 21)
#define QUEUE_DECLARE_OK METHOD(50, 11)
#define QUEUE_BIND_OK METHOD(50, 21)
#define QUEUE_PURGE_OK METHOD(50, 31)
#define QUEUE_DELETE_OK METHOD(50, 41)
#define BASIC_QOS_OK METHOD(60, 11)
#define BASIC_CONSUME_OK METHOD(60, 21)
#define BASIC_DELIVER METHOD(60, 60)
#define BASIC_GET_OK METHOD(60, 71)
#define BASIC_GET_EMPTY METHOD(60, 72)
#define BASIC_ACK METHOD(60, 80)
#define BASIC_NACK METHOD(60, 120)
#define CONFIRM_SELECT_OK METHOD(85, 11)
#define TX_SELECT_OK METHOD(90, 11)
#define TX_COMMIT_OK METHOD(90, 21)

typedef struct {
    const char *hosts, *user, *password, *vhost;
    const char *protocol; /* of traffic: amqp091, amqp10, stomp or stream */
    const char *name;     /* prefix of every queue and exchange */
    const char *kind;     /* quorum, classic, or stream: read from its start */
    const char *exchange; /* "": the default exchange; fanout; topic */
    const char *pids;     /* the processes of the broker, whose CPU time and memory are reported */
    int producers, consumers, queues;
    int size, window, prefetch, ack;
    int publish_at, consume_at; /* first host of producers and consumers, -1: where the queue was declared */
    int clients, connections, threads;
    int priorities;              /* the highest of those that the messages have in turn, 0: none */
    int expiration;              /* of each message in ms, 0: none */
    int expiration_spread;       /* each message gets up to so many ms more */
    int scatter;                 /* 1: each producer sends to all queues in turn */
    int own_keys;                /* 1: through a topic exchange, with a new routing key for each message */
    int headers;                 /* 1: each message has an id, a time, a type and tracing headers */
    int fair;                    /* 1: the queues are fair by the header `tenant` of those, which has 1,000 values */
    int dead;                    /* 1: publish to queues in which everything expires at once, and consume the dead letters */
    int ahead;                   /* most messages of a producer that its consumer has not got yet, 0: any number */
    int until_eof;               /* 1: say "measuring" on stderr after the warm-up, and go on until stdin ends */
    int cued;                    /* 1: call `await_cue` and `tell_measured` around the warm-up and the measurement */
    int tls;                     /* 1: the connections of wire.c have TLS */
    int qos, keep_alive;         /* MQTT */
    int kept;                    /* MQTT, 1: the sessions of the consumers outlive their connections */
    int wildcard;                /* MQTT, 1: the one consumer subscribes to the topics of all producers */
    double seconds, warmup, drain, rate;
    int64_t count;   /* messages in all, 0: by time */
    int64_t backlog; /* so many wait already: traffic ends when the consumers have caught up */
} Settings;

extern Settings settings;

/* Log-linear histogram of nanoseconds: 64 buckets to a power of two, so a bucket is at most 1.6 % wide. */
enum { SUB_BITS = 6, BUCKETS = (64 - SUB_BITS + 1) << SUB_BITS };
typedef struct {
    uint64_t count[BUCKETS];
} Histogram;

static inline unsigned bucket_of(int64_t ns) {
    uint64_t value = ns > 0 ? (uint64_t)ns : 0;
    if (value < 1 << SUB_BITS) return (unsigned)value;
    unsigned shift = 63u - (unsigned)__builtin_clzll(value) - SUB_BITS;
    return ((shift + 1) << SUB_BITS) + (unsigned)(value >> shift & ((1 << SUB_BITS) - 1));
}

typedef struct {
    int fd;
    uint8_t *in, *out;
    size_t in_start, in_end, in_size, out_end, out_size;
    size_t frame_bytes_max;
    void *tls;    /* NULL: none */
    size_t batch; /* stream protocol: where the last Publish frame begins in `out` */
} Conn;

typedef struct {
    uint8_t type;
    uint8_t *payload;
    size_t size;
    uint32_t method; /* of a method frame, else 0 */
} Frame;

/* What the producers of traffic.c write at the start of each body. */
enum { STAMP_TIME = 0, STAMP_PRODUCER = 8, STAMP_RUN = 12, STAMP_SEQUENCE = 16, STAMP_BYTES = 24 };

typedef struct {
    uint64_t tag;
    uint64_t sequence; /* of its producer, from 1; 0 without a stamp */
} Message;

/* A message to publish, in any protocol. Its body is `noise(id)`. */
typedef struct {
    uint64_t sequence, id;
    char exchange[NAME_BYTES_MAX], key[NAME_BYTES_MAX];
    char message_id[TEXT_BYTES], traceparent[TEXT_BYTES], tenant[TEXT_BYTES]; /* these and the time: with `headers` */
    uint64_t time_s;
} Content;

#define MEDIA_TYPE "application/json"
#define MESSAGE_TYPE "OrderCreated"

_Noreturn void fail(const char *format, ...) __attribute__((format(printf, 1, 2)));
int64_t now_ns(void);
void sleep_s(double seconds);
void *allocate(size_t bytes);

uint16_t get16(const uint8_t *at);
uint32_t get32(const uint8_t *at);
uint64_t get64(const uint8_t *at);
void set32(uint8_t *at, uint32_t value);
void set64(uint8_t *at, uint64_t value);

/* Writing into conn->out. A frame is opened, filled and closed. */
void put(Conn *conn, const void *bytes, size_t count);
void put8(Conn *conn, unsigned value);
void put16(Conn *conn, unsigned value);
void put32(Conn *conn, uint32_t value);
void put64(Conn *conn, uint64_t value);
void put_short(Conn *conn, const char *text);
void put_text(Conn *conn, const char *name, const char *value);
/* The response of SASL PLAIN, behind its size in four bytes. */
void put_plain_login(Conn *conn);
size_t frame_open(Conn *conn, unsigned type, unsigned channel);
size_t method_open(Conn *conn, unsigned channel, unsigned class_id, unsigned method_id);
void frame_close(Conn *conn, size_t start);
void flush(Conn *conn);
/* As `send`, with TLS if the connection has it. */
long transmit(Conn *conn, const uint8_t *bytes, size_t count, int flags);

/* These send and receive as the calls of a socket do. `room` must hold a whole record. */
enum { TLS_RECORD_BYTES_MAX = 16384 };
void start_tls(Conn *conn);
void free_tls(Conn *conn);
long send_tls(Conn *conn, const uint8_t *bytes, size_t count, int flags);
long receive_tls(Conn *conn, uint8_t *into, size_t room, int flags);

/* Reading. `next_frame` takes one from the buffer; `fill` reads once (-1: would block, 0: closed). */
bool next_frame(Conn *conn, Frame *frame);
long fill(Conn *conn, int flags);
void unexpected(const Frame *frame, const char *where);
Frame await(Conn *conn, uint32_t method, const char *what);
Message await_message(Conn *conn);

/* A socket without a handshake, and its end. */
Conn *open_conn(int host);
void free_conn(Conn *conn);
Conn *dial(int host);
void hang_up(Conn *conn);
/* `hang_up` in two steps, so that many connections close at once. */
void begin_close(Conn *conn);
void finish_close(Conn *conn);
void queue_name(char *into, int number);
void exchange_name(char *into);
void binding_key(char *into, int number);
void source_name(char *into, int number);
void declare_queue(Conn *conn, const char *name, bool is_exclusive);
void declare_exchange(Conn *conn);
/* Only writes the request. */
void bind_one(Conn *conn, int number);
void purge_by(Conn *conn);
void declare_source(Conn *conn, int number);
void put_qos(Conn *conn, int prefetch);
void put_consume(Conn *conn, const char *queue, bool no_ack);
void start_consumer(Conn *conn, const char *queue, int prefetch, bool no_ack);
/* A message whose body has the bytes of the setting `size`. */
void put_basic_publish(Conn *conn, const char *exchange, const char *key, const uint8_t *body, bool is_persistent);
void put_ack(Conn *conn, uint64_t tag, bool is_multiple);
void select_confirms(Conn *conn);
void select_transactions(Conn *conn);

/* A number that looks random, and differs for each argument (SplitMix64). */
uint64_t mix(uint64_t number);
void make_noise(void);
/* After `make_noise`: a body that does not compress, neither alone nor with those of the numbers near it. */
const uint8_t *noise(uint64_t number);
void make_content(Content *into, int producer, uint64_t sequence, uint32_t run);

/* Of the processes in the setting `pids`, together. */
double broker_cpu_s(void);
double broker_rss_bytes(void);

/* Jobs; each prints the fields of its report. */
void set_up(void);
void tear_down(void);
void purge(void);
void traffic(void);
void session(void);
void get_job(void);
void request_job(void);
void count_job(void);
void poll_job(void);
void commit_job(void);
void rpc_job(void);
void work_job(void);
void mqtt_job(void);
void devices_job(void);
void retain_job(void);
void replay_job(void);
void browsers_job(void);

/* Takes KEY=VALUE. A text setting keeps pointing into it. */
void set(char *pair);

/* With `cued`: say "connected" on stderr and wait for a line on stdin; say "measured". */
void await_cue(void);
void tell_measured(void);

void report_start(void);
void report_number(const char *key, double value);
void report_histogram(const char *key, const Histogram *histogram);
void report_end(void);

#endif
