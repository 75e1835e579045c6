/* TLS under a connection, by OpenSSL. Only a program that is built WITH_TLS has it, so other jobs need no library.
 *
 * The socket never blocks: a call without MSG_DONTWAIT waits in poll. OpenSSL reads no further than one record, and
 * each record is taken whole, so epoll still reports all input that is left.
 */
#include "load.h"

#ifdef WITH_TLS

#include <errno.h>
#include <fcntl.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

/* The benchmark's own nodes are the only peers, so their certificates are not checked. */
void start_tls(Conn *conn) {
    static SSL_CTX *context;
    if (context == NULL) context = SSL_CTX_new(TLS_client_method());
    conn->tls = SSL_new(context);
    SSL_set_mode(conn->tls, SSL_MODE_ENABLE_PARTIAL_WRITE);
    SSL_set_fd(conn->tls, conn->fd);
    if (SSL_connect(conn->tls) != 1) fail("the handshake of TLS has failed");
    fcntl(conn->fd, F_SETFL, O_NONBLOCK);
}

void free_tls(Conn *conn) { SSL_free(conn->tls); }

/* After a call that has moved nothing. If it is not to be repeated, errno says why. */
static bool wait_to_repeat(Conn *conn, int result, int flags) {
    int error = SSL_get_error(conn->tls, result);
    bool would_block = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
    errno = would_block ? EAGAIN : ECONNRESET;
    if (!would_block || flags & MSG_DONTWAIT) return false;
    poll(&(struct pollfd){conn->fd, error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT, 0}, 1, -1);
    return true;
}

long send_tls(Conn *conn, const uint8_t *bytes, size_t count, int flags) {
    size_t sent = 0;
    while (sent < count) {
        int result = SSL_write(conn->tls, bytes + sent, (int)(count - sent));
        if (result > 0) sent += (size_t)result;
        else if (!wait_to_repeat(conn, result, flags)) break;
    }
    return sent > 0 ? (long)sent : -1;
}

long receive_tls(Conn *conn, uint8_t *into, size_t room, int flags) {
    int result;
    do result = SSL_read(conn->tls, into, (int)room);
    while (result <= 0 && wait_to_repeat(conn, result, flags));
    return result > 0 ? result : -1;
}

#else

static _Noreturn void refuse(void) { fail("tls: this program was built without it"); }

void start_tls(Conn *) { refuse(); }
void free_tls(Conn *) { refuse(); }
long send_tls(Conn *, const uint8_t *, size_t, int) { refuse(); }
long receive_tls(Conn *, uint8_t *, size_t, int) { refuse(); }

#endif
