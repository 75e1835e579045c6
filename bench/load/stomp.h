/* Frames of STOMP 1.2, for traffic and for browsers. Header values stay escaped. */
#ifndef STOMP_H
#define STOMP_H

#include "load.h"

typedef struct {
    const char *head; /* the command and the headers, each with its newline */
    const uint8_t *body;
    size_t head_size, body_size;
} StompFrame;

void put_format(Conn *conn, const char *format, ...) __attribute__((format(printf, 2, 3)));
void put_stomp_connect(Conn *conn);
/* Returns how many bytes the first frame has, or 0 if it is not complete. */
size_t parse_stomp(const uint8_t *data, size_t size, StompFrame *frame);
bool is_command(const StompFrame *frame, const char *command);
/* Fails with the broker's words if the frame is another. */
void expect_command(const StompFrame *frame, const char *command);

#endif
