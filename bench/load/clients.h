/* Thousands of clients in one thread: devices and browsers. */
#ifndef CLIENTS_H
#define CLIENTS_H

#include "load.h"

enum { READ_BYTES = 262144 };

typedef struct Client Client;
typedef void OnPublish(Client *client, const uint8_t *payload, size_t size);
/* Returns how many bytes the complete packets had. */
typedef size_t OnInput(Client *client, const uint8_t *data, size_t size);

struct Client {
    Conn conn; /* `in` holds only the start of a packet that is not complete */
    int number;
    OnInput *on_input;
    void (*on_lost)(Client *client); /* NULL: a lost connection fails the job */
    int awaited;           /* answers of the handshake that are still to come */
    char *filter;          /* to subscribe to after the login */
    OnPublish *on_publish; /* QoS 1 is acknowledged for it */
    int64_t sent, acked, received;
    bool is_waiting_to_write;
};

void open_client(Client *client, int host, OnInput *on_input);
void close_client(Client *client);
void send_output(Client *client);
/* Handles what arrives until `until_ns`, and returns after the first batch. Fails after `drain` seconds of silence. */
void poll_clients(int64_t until_ns);

#endif
