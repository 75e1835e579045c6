/* MQTT 3.1.1 clients, for the jobs of mqtt_traffic.c and mqtt_fleet.c. */
#ifndef MQTT_H
#define MQTT_H

#include "clients.h"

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

#endif
