/* MQTT 3.1.1 clients on one epoll, for the jobs of mqtt_traffic.c and mqtt_fleet.c. */
#ifndef MQTT_H
#define MQTT_H

#include "load.h"

typedef struct Client Client;
typedef void OnPublish(Client *client, const uint8_t *payload, size_t size);

struct Client {
    Conn conn; /* `in` holds only the start of a packet that is not complete */
    int number;
    int awaited;           /* CONNACK and SUBACK that are still to come */
    char *filter;          /* to subscribe to after CONNACK */
    OnPublish *on_publish; /* QoS 1 is acknowledged for it */
    int64_t sent, acked, received;
    bool is_waiting_to_write;
};

typedef struct {
    int64_t joining; /* clients that await a CONNACK or SUBACK */
    int64_t acked, pongs;
} Totals;

extern Totals totals;

/* Begins to connect and, with a filter, to subscribe. The client id is made of the name, `role` and `number`. */
void join(Client *client, const char *role, int number, int host, bool is_kept, const char *filter);
void await_joins(int64_t joining_max);
void leave(Client *client);
void put_publish(Client *client, const char *topic, const uint8_t *payload, int qos, bool is_retained);
void ping(Client *client);
void send_output(Client *client);
/* Handles what arrives until `until_ns`, and returns after the first batch. Fails after `drain` seconds of silence. */
void poll_clients(int64_t until_ns);

#endif
