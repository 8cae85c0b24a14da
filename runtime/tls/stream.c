/* A stream that encrypts what is written to it, and decrypts what it reads.
 *
 *   UNKNOWN --first bytes of a client--> waits in tls->arrivals --> HANDSHAKE --> OPEN
 *      '--> PLAIN   the client does not encrypt: all bytes pass unchanged
 *
 * The stream below (`under`) is the TCP stream of the environment.
 *
 * OpenSSL reads the received bytes and writes to s->out through a BIO of this file. The user is the code that uses
 * this stream. What it writes before the handshake is done waits in s->waiting. After the handshake, the stream below
 * is paused while the user has paused this stream, or has not started it yet. */
#include "tls_int.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/err.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/list.h"
#include "base/must.h"

enum {
    RECORD_MAX = 16 * 1024,    /* the most bytes of a TLS record; smaller pieces are gathered */
    RECORD_OVERHEAD = 22,      /* bytes that TLS adds to each record */
    RECOGNIZE_BYTES = 3,       /* this many first bytes distinguish TLS from a frame of Flotilla */
    HANDSHAKE_ROOM = 4 * 1024, /* bytes of one read before the handshake is done */
    PROTOCOL_MAX = 64 * 1024,  /* reading pauses while s->protocol_bytes exceeds this */
    WRITE_OVERHEAD = 512,      /* about the memory of a waiting write, without its bytes */
    /* limit of s->held for a stream that waits in tls->arrivals or was refused; above it, reading pauses */
    HELD_MAX = 4 * HANDSHAKE_ROOM,
    /* Limit of unfinished handshakes with clients. With nine bytes a client can make OpenSSL allocate 150 KiB. A
     * finished handshake still counts against the limit until the layer above calls tls_stream_peer(). From that call
     * on, the layer above applies its own limits to the client. */
    HANDSHAKES_MAX = 1024,
};
/* The loop begins handshakes with clients for BEGIN_NS, then does other work for at least PAUSE_NS. The first step of a
 * handshake takes 0.2 ms of processor time, or 4 ms if the node has an RSA key of 4096 bits. */
#define BEGIN_NS UINT64_C(5000000)
#define PAUSE_NS UINT64_C(500000)
/* When HANDSHAKES_MAX is reached, a handshake of at least this age is aborted to admit a new client. */
#define SLOW_NS SECOND

struct tls_stream {
    struct env_stream base;
    struct tls *tls;
    struct env_stream *under;
    const struct env_stream_ops *ops; /* NULL: not started */
    void *user;
    enum { UNKNOWN, PLAIN, HANDSHAKE, OPEN } state;
    bool was_node; /* env_stream_peer() has said that the peer is a node */
    SSL *ssl;
    struct buf out;   /* encrypted, and not written to the stream below yet */
    struct buf held;  /* received earlier, and not delivered or decrypted yet */
    size_t held_used; /* bytes of `held` that OpenSSL has read */
    /* during under_read(): received bytes in tls->room, which follow those in `held` */
    struct bytes arrived;
    struct list link;      /* tls->streams */
    struct list arrival;   /* tls->arrivals, during UNKNOWN */
    struct list handshake; /* tls->handshakes */
    uint64_t began;        /* env_now() when the stream was added to tls->handshakes */
    struct list waiting;   /* writes during UNKNOWN and HANDSHAKE */
    size_t waiting_bytes;  /* of these writes */
    /* Memory of TLS messages (handshake, alerts, key updates) that are not sent yet. Above PROTOCOL_MAX, reading
     * pauses, because a peer can request any number of key updates without reading the responses. */
    size_t protocol_bytes;
    /* Defers advance() to the next turn of the event loop. advance() runs the user's callbacks, and they must not run
     * inside a function that the user has called. */
    struct env_timer advance_timer;
    struct tls_connect *connect; /* set while this node connects to a server */
    err_t end_rc;                /* why the stream has ended; ERR_OK: it has not */
    bool is_from_listener;       /* browsers, which seldom know the authority, are not */
    bool end_reported;           /* the user's last `read` was called, with `end_rc` */
    /* The alert that tells the peer why it is refused; NULL: none is being written. The user gets `end_rc` only after
     * the alert was written, because the user then closes the stream. */
    struct tls_write *alert;
    bool paused, closing; /* the user has paused, or closed, this stream */
    bool advancing;       /* advance() is running, so a callback must not call it again */
    bool reading;         /* the stream below is not paused */
    bool end_requested;   /* tls_stream_end() was called */
    bool under_ended;     /* the stream below has been ended, so nothing may be written to it */
};

/* A write to the stream below. */
struct tls_write {
    struct env_write under;
    struct env_write *user;    /* the user's write; NULL: `bytes` are TLS protocol messages */
    struct tls_stream *stream; /* set if `user` is NULL */
    struct list link;          /* s->waiting */
    struct buf bytes;
};

static struct tls_stream *stream_of(struct env_stream *base)
{
    return container_of(base, struct tls_stream, base);
}

/* ---- Writing ---- */

static void advance(struct tls_stream *s);
static void pause_or_resume_under(struct tls_stream *s);

/* Called when a write to the stream below is done, or has failed. */
static void written(struct env_write *under, err_t rc)
{
    struct tls_write *w = container_of(under, struct tls_write, under);
    struct env_write *user = w->user;
    struct tls_stream *s = w->stream;
    bool was_alert = s != NULL && s->alert == w;
    if (s != NULL)
        s->protocol_bytes -= w->bytes.len + WRITE_OVERHEAD;
    buf_free(&w->bytes);
    free(w);
    if (user != NULL)
        user->done(user, rc);
    else
        pause_or_resume_under(s);
    if (was_alert) {
        s->alert = NULL;
        advance(s);
    }
}

static struct tls_write *write_new(struct env_write *user)
{
    struct tls_write *w = must_calloc(1, sizeof *w);
    w->under.done = written;
    w->user = user;
    list_init(&w->link);
    return w;
}

/* Writes w->bytes to the stream below. */
static void write_under(struct tls_stream *s, struct tls_write *w)
{
    struct bytes bytes = buf_bytes(&w->bytes);
    env_stream_write(s->under, &bytes, bytes.len > 0 ? 1 : 0, &w->under);
}

/* Sends the TLS messages that OpenSSL has written to s->out: parts of the handshake, alerts, key updates. Returns the
 * write; NULL: there is nothing to send, or the stream below has ended. */
static struct tls_write *send_tls_messages(struct tls_stream *s)
{
    if (s->out.len == 0)
        return NULL;
    struct tls_write *w = write_new(NULL);
    w->stream = s;
    w->bytes = buf_take(&s->out);
    s->protocol_bytes += w->bytes.len + WRITE_OVERHEAD;
    if (s->under_ended || s->closing) {
        written(&w->under, ERR_CLOSED);
        return NULL;
    }
    write_under(s, w);
    return w;
}

static void encrypt(struct tls_stream *s, const void *data, size_t len)
{
    size_t done;
    if (len > 0 && SSL_write_ex(s->ssl, data, len, &done) != 1)
        ERR_clear_error(); /* the connection has failed, which the next read reports */
}

/* Makes s->out large enough for the encrypted pieces, so that it is not copied while it grows. */
static void reserve_out(struct tls_stream *s, const struct bytes *iov, unsigned n)
{
    size_t len = 0;
    for (unsigned i = 0; i < n; i++)
        len += iov[i].len;
    /* encrypt_pieces() does not fill every record: the factor 2 allows for records that are half full on average */
    size_t records_max = 2 * len / RECORD_MAX + 1;
    must_have(buf_reserve(&s->out, len + records_max * RECORD_OVERHEAD));
}

/* Encrypts the pieces. Small ones are put together into one TLS record, because each record costs RECORD_OVERHEAD and
 * a call of OpenSSL. */
static void encrypt_pieces(struct tls_stream *s, const struct bytes *iov, unsigned n)
{
    uint8_t gathered[RECORD_MAX];
    size_t len = 0;
    reserve_out(s, iov, n);
    for (unsigned i = 0; i < n; i++) {
        if (iov[i].len > RECORD_MAX - len) {
            encrypt(s, gathered, len);
            len = 0;
        }
        if (iov[i].len > RECORD_MAX) {
            encrypt(s, iov[i].data, iov[i].len);
        } else if (iov[i].len > 0) {
            memcpy(gathered + len, iov[i].data, iov[i].len);
            len += iov[i].len;
        }
    }
    encrypt(s, gathered, len);
}

void tls_stream_write(struct env_stream *base, const struct bytes *iov, unsigned n,
                      struct env_write *write)
{
    struct tls_stream *s = stream_of(base);
    assert(!s->end_requested);
    /* PLAIN needs no encryption. If the stream is closing, the stream below fails the write. */
    if (s->state == PLAIN || s->closing) {
        env_stream_write(s->under, iov, n, write);
        return;
    }
    struct tls_write *w = write_new(write);
    if (s->state == OPEN) {
        if (s->end_rc != ERR_PERMISSION_DENIED) /* a peer that was refused gets no more data */
            encrypt_pieces(s, iov, n);
        w->bytes = buf_take(&s->out);
        write_under(s, w);
        return;
    }
    /* before the handshake is done, a copy of the bytes waits for send_waiting() */
    for (unsigned i = 0; i < n; i++)
        must_append(&w->bytes, bytes_from(iov[i].data, iov[i].len));
    s->waiting_bytes += w->bytes.len;
    list_push_back(&s->waiting, &w->link);
}

/* Half-closes the stream below: ends its writing direction. If the connection is encrypted, first sends the TLS alert
 * close_notify. */
static void end_under(struct tls_stream *s)
{
    if (s->under_ended)
        return;
    if (s->state == OPEN) {
        (void)SSL_shutdown(s->ssl);
        ERR_clear_error();
        send_tls_messages(s);
    }
    s->under_ended = true;
    env_stream_end(s->under);
}

/* Sends the writes in s->waiting. Call it when the state has become OPEN or PLAIN. */
static void send_waiting(struct tls_stream *s)
{
    while (!list_empty(&s->waiting)) {
        struct tls_write *w = container_of(list_pop_front(&s->waiting), struct tls_write, link);
        struct buf plain = buf_take(&w->bytes);
        struct bytes bytes = buf_bytes(&plain);
        if (s->state == OPEN) {
            encrypt_pieces(s, &bytes, 1);
            w->bytes = buf_take(&s->out);
            buf_free(&plain);
        } else {
            w->bytes = plain;
        }
        write_under(s, w);
    }
    s->waiting_bytes = 0;
    if (s->end_requested)
        end_under(s);
}

size_t tls_stream_backlog(const struct env_stream *base)
{
    const struct tls_stream *s = (const struct tls_stream *)base;
    return env_stream_backlog(s->under) + s->waiting_bytes;
}

void tls_stream_end(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    s->end_requested = true;
    if (!s->closing && (s->state == OPEN || s->state == PLAIN))
        end_under(s);
}

/* ---- What OpenSSL reads and writes ---- */

/* Moves the next received bytes to `to`, at most `max`. Returns their number. */
static size_t take_received(struct tls_stream *s, char *to, size_t max)
{
    /* the bytes in `held` are older than those in `arrived`, so they come first */
    struct bytes next = s->arrived;
    if (s->held.len > 0)
        next = bytes_from(s->held.data + s->held_used, s->held.len - s->held_used);
    size_t len = next.len < max ? next.len : max;
    if (len == 0)
        return 0;
    memcpy(to, next.data, len);
    if (s->held.len == 0) {
        s->arrived = bytes_from(next.data + len, next.len - len);
    } else if ((s->held_used += len) == s->held.len) {
        buf_free(&s->held);
        s->held_used = 0;
    }
    return len;
}

/* The BIO's read callback: gives OpenSSL the received, still encrypted bytes. */
static int openssl_reads(BIO *b, char *to, int max)
{
    size_t len = take_received(BIO_get_data(b), to, (size_t)max);
    BIO_clear_retry_flags(b);
    if (len == 0)
        BIO_set_retry_read(b); /* more may come */
    return len > 0 ? (int)len : -1;
}

/* The BIO's write callback: collects OpenSSL's output in s->out. */
static int openssl_writes(BIO *b, const char *data, int len)
{
    struct tls_stream *s = BIO_get_data(b);
    BIO_clear_retry_flags(b);
    must_append(&s->out, bytes_from(data, (size_t)len));
    return len;
}

static long openssl_controls(BIO *b, int command, long number, void *pointer)
{
    (void)b, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH; /* 1: a flush succeeds as a no-op; 0: not supported */
}

BIO_METHOD *tls_stream_bio(void)
{
    BIO_METHOD *m = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "tls_stream");
    if (m == NULL || BIO_meth_set_read(m, openssl_reads) != 1 ||
        BIO_meth_set_write(m, openssl_writes) != 1 || BIO_meth_set_ctrl(m, openssl_controls) != 1)
        abort();
    return m;
}

/* ---- Handshake ---- */

static void begin_tls(struct tls_stream *s, bool is_server)
{
    struct tls *tls = s->tls;
    s->state = HANDSHAKE;
    s->ssl = must_have(SSL_new(tls->credentials.context));
    BIO *bio = must_have(BIO_new(tls->bio));
    BIO_set_data(bio, s);
    SSL_set_bio(s->ssl, bio, bio);
    SSL_set_app_data(s->ssl, tls);
    /* certificates are checked against the environment's clock, which may be simulated */
    X509_VERIFY_PARAM_set_time(SSL_get0_param(s->ssl), tls_wall_seconds(tls->env));
    if (is_server)
        SSL_set_accept_state(s->ssl);
    else
        SSL_set_connect_state(s->ssl);
}

static void explain_revoked(const struct tls *tls, char why[TLS_WHY_MAX])
{
    snprintf(why, TLS_WHY_MAX,
             "the certificate of the other side was revoked: %s. If that was a mistake, run "
             "flotilla cert unrevoke",
             tls->last_revoked);
}

/* Ends a connection after a TLS error, and logs the reason. Logs nothing if the server does not encrypt and allow_plain
 * is set: then the client connects again without TLS. */
static void refuse(struct tls_stream *s)
{
    char why[TLS_WHY_MAX];
    struct env_peer peer;
    s->end_rc = ERR_PERMISSION_DENIED;
    if (s->connect != NULL && s->tls->allow_plain && tls_is_plain_peer()) {
        s->connect->is_plain = true;
        return;
    }
    s->tls->foreign_peers += s->is_from_listener && tls_is_foreign_peer();
    if (s->tls->is_pinned && SSL_get_verify_result(s->ssl) == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN)
        snprintf(why, sizeof why,
                 "it belongs to another cluster than the join token: check the address, or get a "
                 "token from that cluster");
    else if (SSL_get_verify_result(s->ssl) == TLS_GATEWAY_REFUSED)
        snprintf(
            why, sizeof why,
            "cannot join through a gateway, so the join token was not sent: use the address of a "
            "store");
    else if (SSL_get_verify_result(s->ssl) == X509_V_ERR_CERT_REVOKED)
        explain_revoked(s->tls, why);
    else
        tls_explain(s->ssl, why, sizeof why);
    snprintf(s->tls->refusal, sizeof s->tls->refusal, "%s", why);
    env_stream_peer(s->under, &peer);
    logger_warn(s->tls->log, "an encrypted connection was refused",
                logger_text("peer", peer.address), logger_text("reason", why));
    s->alert = send_tls_messages(s);
}

/* Returns true if the peer's certificate is no longer accepted. `why` gets the reason. */
static bool is_refused_now(const struct tls_stream *s, char why[TLS_WHY_MAX])
{
    const STACK_OF(X509) *chain = s->ssl != NULL ? SSL_get0_verified_chain(s->ssl) : NULL;
    /* The chain ends with the root authority. `count` is -1 if the peer has shown no certificate. */
    int count = sk_X509_num(chain);
    for (int i = 0; i < count; i++)
        if (tls_is_revoked(s->tls, sk_X509_value(chain, i))) {
            explain_revoked(s->tls, why);
            return true;
        }
    if (count <= 0 || tls_has_authority(&s->tls->credentials, sk_X509_value(chain, count - 1)))
        return false;
    snprintf(why, TLS_WHY_MAX,
             "the authority that has signed the certificate of the other side was removed here");
    return true;
}

/* Ends the connection if the peer's certificate is no longer accepted. */
static void end_if_refused(struct tls_stream *s)
{
    struct tls *tls = s->tls;
    struct env_peer peer;
    if (s->was_node && !tls_is_node(tls, SSL_get0_peer_certificate(s->ssl)))
        snprintf(tls->refusal, sizeof tls->refusal,
                 "a user has the name in its certificate now: if it is a node, list its whole name "
                 "in tls.node_names");
    else if (!is_refused_now(s, tls->refusal))
        return;
    env_stream_peer(s->under, &peer);
    logger_warn(tls->log, "an open connection was ended", logger_text("peer", peer.address),
                logger_text("reason", tls->refusal));
    s->end_rc = ERR_PERMISSION_DENIED;
    /* reports `end_rc` to the user of the stream */
    env_timer_start(tls->env, &s->advance_timer, 0);
}

/* If the peer is a client with a certificate, passes it to tls_note_client(). */
static void note_client(const struct tls_stream *s)
{
    X509 *certificate =
        s->state == OPEN && SSL_is_server(s->ssl) ? SSL_get0_peer_certificate(s->ssl) : NULL;
    if (certificate != NULL)
        tls_note_client(s->tls, certificate);
}

/* Stops counting the stream against HANDSHAKES_MAX. Idempotent. */
static void leave_handshakes(struct tls_stream *s)
{
    s->tls->handshake_count -= list_linked(&s->handshake);
    list_remove(&s->handshake);
}

/* OpenSSL keeps all certificates that the peer has shown, at 4 KiB each. Most peers add their root authority, of which
 * the verified chain has our own copy. That chain has references to the others. */
static void drop_shown_chain(const SSL *ssl)
{
    STACK_OF(X509) *shown = SSL_get_peer_cert_chain(ssl);
    while (sk_X509_num(shown) > 0)
        X509_free(sk_X509_pop(shown));
}

/* Continues the handshake as far as the received bytes allow. */
static void step_handshake(struct tls_stream *s)
{
    ERR_clear_error();
    int rc = SSL_do_handshake(s->ssl);
    if (rc == 1) {
        if (s->connect != NULL)
            s->tls->refusal[0] = '\0'; /* forgets why an earlier server was refused */
        send_tls_messages(s);
        s->state = OPEN;
        drop_shown_chain(s->ssl);
        note_client(s);
        send_waiting(s);
        /* The handshake has used the authorities that were trusted when it began. If the certificate files were
         * reloaded since then, the peer is checked again: its authority may have been removed. */
        if (SSL_get_SSL_CTX(s->ssl) != s->tls->credentials.context)
            end_if_refused(s);
    } else if (SSL_get_error(s->ssl, rc) == SSL_ERROR_WANT_READ) {
        send_tls_messages(s);
    } else {
        refuse(s);
    }
}

/* True if the stream has ended, and no alert to the peer is still being written. */
static bool has_ended(const struct tls_stream *s)
{
    return s->end_rc != ERR_OK && s->alert == NULL;
}

/* Ends the attempt to connect when the handshake is done or has failed: its user gets the stream or the error. */
static void report_connected(struct tls_stream *s)
{
    struct tls_connect *c = s->connect;
    if (c == NULL || s->closing)
        return;
    if (s->state == OPEN) {
        s->connect = NULL;
        tls_connect_end(c, ERR_OK, &s->base);
    } else if (has_ended(s)) {
        c->rc = s->end_rc; /* under_closed() reports it */
        tls_stream_close(&s->base);
    }
}

/* ---- Reading ---- */

/* True if the bytes begin a TLS handshake. A client that does not encrypt begins with a frame of Flotilla, whose first
 * bytes are its length, little-endian. This frame has less than 64 KiB, so its third byte is 0. In TLS the third byte
 * is the minor version, which is not 0. */
static bool is_tls(struct bytes b)
{
    /* 0x16: a TLS record of the handshake; 3: the major version */
    return b.len >= RECOGNIZE_BYTES && b.data[0] == 0x16 && b.data[1] == 3 && b.data[2] != 0;
}

/* Decides by the first bytes of a client whether it encrypts. Does nothing while there are too few of them. */
static void recognize(struct tls_stream *s)
{
    struct tls *tls = s->tls;
    struct bytes first = buf_bytes(&s->held);
    if (first.len == 0 ||
        (first.len < RECOGNIZE_BYTES && first.data[0] == 0x16 && s->end_rc == ERR_OK))
        return;
    if (is_tls(first)) {
        if (list_linked(&s->arrival) || s->end_rc != ERR_OK)
            return;
        /* the state stays UNKNOWN until tls_streams_begin() begins the handshake */
        list_push_front(&tls->arrivals, &s->arrival);
        if (!env_timer_active(&tls->handshake_timer))
            env_timer_start(tls->env, &tls->handshake_timer, 0);
    } else {
        s->state = PLAIN;
        send_waiting(s);
    }
}

/* Returns true if the user of the stream can receive bytes now. */
static bool may_deliver(const struct tls_stream *s)
{
    return s->ops != NULL && !s->paused && !s->closing && !s->end_reported;
}

/* For a connection without encryption: passes the bytes in `held` to the user. */
static void deliver_held(struct tls_stream *s)
{
    size_t at = 0;
    while (at < s->held.len && may_deliver(s)) {
        struct env_room room = s->ops->room(s->user, s->held.len - at);
        size_t len = room.len < s->held.len - at ? room.len : s->held.len - at;
        memcpy(room.data, s->held.data + at, len);
        at += len;
        s->ops->read(s->user, len, ERR_OK);
    }
    if (at == s->held.len) {
        buf_free(&s->held);
        return;
    }
    memmove(s->held.data, s->held.data + at, s->held.len - at);
    s->held.len -= at;
}

/* Decrypts the received bytes, and passes them to the user. */
static void deliver_decrypted(struct tls_stream *s)
{
    while (may_deliver(s)) {
        uint8_t first;
        ERR_clear_error();
        /* asks the user for memory only if there is a decrypted byte */
        int rc = SSL_peek(s->ssl, &first, 1);
        if (rc <= 0) {
            int error = SSL_get_error(s->ssl, rc);
            if (error == SSL_ERROR_ZERO_RETURN)
                s->end_rc = ERR_CLOSED;
            else if (error != SSL_ERROR_WANT_READ && s->end_rc == ERR_OK)
                refuse(s);
            return;
        }
        struct env_room room = s->ops->room(s->user, RECORD_MAX);
        size_t len = 0;
        if (SSL_read_ex(s->ssl, room.data, room.len, &len) != 1)
            abort(); /* cannot happen: SSL_peek() has found bytes */
        bool has_more = s->held.len + s->arrived.len > 0 || SSL_has_pending(s->ssl) == 1;
        s->ops->read(s->user, len, ERR_OK);
        if (!has_more)
            return; /* a peek in vain would allocate a buffer of 16 KiB, and overwrite it */
    }
}

/* Pauses or resumes the stream below. It is read only while the handshake or the user needs its bytes, and never while
 * more than PROTOCOL_MAX bytes of TLS messages wait for a peer that does not read them. */
static void pause_or_resume_under(struct tls_stream *s)
{
    /* In two cases nothing consumes the received bytes, so `held` must be limited: the handshake waits for its start,
     * or the stream was refused. A refused stream stays open until its alert is written, and the peer can delay that
     * by not reading. */
    bool only_buffers = list_linked(&s->arrival) || s->end_rc == ERR_PERMISSION_DENIED;
    bool should_read = (s->state == UNKNOWN || s->state == HANDSHAKE || may_deliver(s)) &&
                       s->protocol_bytes <= PROTOCOL_MAX &&
                       !(only_buffers && s->held.len > HELD_MAX);
    if (s->closing || should_read == s->reading)
        return;
    s->reading = should_read;
    if (should_read)
        env_stream_resume(s->under);
    else
        env_stream_pause(s->under);
}

/* Does what is possible now: continues the handshake, delivers data to the user, reports the end of the stream. Called
 * when bytes have arrived, when the user has started or resumed the stream, and when the stream has ended. */
static void advance(struct tls_stream *s)
{
    if (s->advancing || s->closing)
        return;
    s->advancing = true;
    if (s->state == UNKNOWN)
        recognize(s);
    if (s->state == HANDSHAKE && s->end_rc == ERR_OK)
        step_handshake(s);
    report_connected(s);
    if (s->state == PLAIN)
        deliver_held(s);
    else if (s->state == OPEN && s->end_rc != ERR_PERMISSION_DENIED)
        deliver_decrypted(s);
    if (has_ended(s) && may_deliver(s)) {
        s->end_reported = true;
        s->ops->read(s->user, 0, s->end_rc);
    }
    s->advancing = false;
    if (!s->closing)
        send_tls_messages(s);
    pause_or_resume_under(s);
}

/* True if received bytes need no decryption, so that the stream below can read into the user's memory. */
static bool is_direct(const struct tls_stream *s)
{
    return s->state == PLAIN && s->held.len == 0 && may_deliver(s);
}

/* Returns the memory for the next bytes that the stream below receives. */
static struct env_room under_room(void *user, size_t suggested)
{
    struct tls_stream *s = user;
    if (is_direct(s))
        return s->ops->room(s->user, suggested);
    /* Reads are small until the handshake is done. Their bytes may have to be copied to `held`, and an unverified peer
     * must not use much memory. */
    return (struct env_room){ s->tls->room, s->state == OPEN ? TLS_ROOM : HANDSHAKE_ROOM };
}

/* Receives bytes from the stream below. What advance() cannot decrypt or deliver yet is saved in `held`. */
static void under_read(void *user, size_t len, err_t rc)
{
    struct tls_stream *s = user;
    if (len == 0) { /* the stream below has ended */
        if (s->end_rc == ERR_OK)
            s->end_rc = rc;
    } else if (is_direct(s)) {
        s->ops->read(s->user, len, ERR_OK);
        pause_or_resume_under(s);
        return;
    } else if (s->state == UNKNOWN || s->state == PLAIN) {
        must_append(&s->held, bytes_from(s->tls->room, len));
    } else {
        s->arrived = bytes_from(s->tls->room, len);
    }
    advance(s);
    must_append(&s->held, bytes_from(s->arrived.data, s->arrived.len));
    s->arrived = (struct bytes){ 0 };
}

/* Returns true if another handshake with a client may begin. If there are too many, ends the oldest, unless it is
 * younger than SLOW_NS. */
static bool make_handshake_slot(struct tls *tls)
{
    struct env_peer peer;
    if (tls->handshake_count < HANDSHAKES_MAX)
        return true;
    struct tls_stream *oldest = container_of(tls->handshakes.next, struct tls_stream, handshake);
    if (env_now(tls->env) - oldest->began < SLOW_NS)
        return false;
    env_stream_peer(oldest->under, &peer);
    logger_warn(tls->log, "too many handshakes are unfinished: the oldest is ended",
                logger_text("peer", peer.address));
    leave_handshakes(oldest);
    oldest->end_rc = ERR_PERMISSION_DENIED;
    /* reports `end_rc` to the user of the stream */
    env_timer_start(tls->env, &oldest->advance_timer, 0);
    return true;
}

/* Timer callback: starts the handshakes of waiting clients, for about BEGIN_NS per call. If all clients of a node
 * connect at the same moment, their handshakes may need seconds, and must not block the loop that long. The newest
 * clients come first, because those that have waited for long may have given up. */
void tls_streams_begin(struct env_timer *timer)
{
    struct tls *tls = container_of(timer, struct tls, handshake_timer);
    uint64_t until = env_now(tls->env) + BEGIN_NS;
    while (!list_empty(&tls->arrivals) && make_handshake_slot(tls)) {
        struct tls_stream *s =
            container_of(list_pop_front(&tls->arrivals), struct tls_stream, arrival);
        if (s->end_rc == ERR_OK) {
            begin_tls(s, /* is_server */ true);
            s->began = env_now(tls->env);
            list_push_back(&tls->handshakes, &s->handshake);
            tls->handshake_count++;
        }
        advance(s);
        if (env_now(tls->env) >= until)
            break;
    }
    if (!list_empty(&tls->arrivals))
        env_timer_start(tls->env, timer, PAUSE_NS);
}

static void advance_timer_fired(struct env_timer *timer)
{
    advance(container_of(timer, struct tls_stream, advance_timer));
}

void tls_stream_start(struct env_stream *base, const struct env_stream_ops *ops, void *user)
{
    struct tls_stream *s = stream_of(base);
    assert(s->ops == NULL && !s->closing);
    s->ops = ops;
    s->user = user;
    env_timer_start(s->tls->env, &s->advance_timer, 0);
}

void tls_stream_pause(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    s->paused = true;
    pause_or_resume_under(s);
}

void tls_stream_resume(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    if (!s->paused)
        return;
    s->paused = false;
    if (!s->closing)
        env_timer_start(s->tls->env, &s->advance_timer, 0);
}

/* ---- Opening and closing ---- */

/* Called when the stream below is closed: frees this stream, and tells its user that it is closed. */
static void under_closed(void *user)
{
    struct tls_stream *s = user;
    struct tls *tls = s->tls;
    const struct env_stream_ops *ops = s->ops;
    struct tls_connect *connect = s->connect;
    void *owner = s->user;
    list_remove(&s->link);
    SSL_free(s->ssl);
    buf_free(&s->out);
    buf_free(&s->held);
    free(s);
    if (connect != NULL)
        tls_connect_failed(connect);
    if (ops != NULL)
        ops->closed(owner);
    tls_release(tls);
}

static struct tls_stream *stream_new(struct tls *tls, struct env_stream *under)
{
    static const struct env_stream_ops ops = { under_room, under_read, under_closed };
    struct tls_stream *s = must_calloc(1, sizeof *s);
    s->base.env = &tls->layer;
    s->tls = tls;
    s->under = under;
    s->reading = true;
    s->advance_timer.fire = advance_timer_fired;
    list_init(&s->waiting);
    list_init(&s->link);
    list_init(&s->arrival);
    list_init(&s->handshake);
    list_push_back(&tls->streams, &s->link);
    tls->uses++;
    env_stream_start(under, &ops, s);
    return s;
}

struct env_stream *tls_stream_accept(struct tls *tls, struct env_stream *under, bool is_adopted)
{
    struct tls_stream *s = stream_new(tls, under);
    s->is_from_listener = !is_adopted;
    return &s->base;
}

void tls_stream_connect(struct tls_connect *c, struct env_stream *under)
{
    struct tls_stream *s = stream_new(c->tls, under);
    s->connect = c;
    c->stream = s;
    begin_tls(s, /* is_server */ false);
    advance(s);
}

void tls_stream_cancel(struct tls_stream *s)
{
    s->connect->rc = ERR_CANCELLED;
    tls_stream_close(&s->base);
}

X509 *tls_streams_find_certificate(const struct tls *tls, const char *address)
{
    list_for_each(node, &tls->streams) {
        const struct tls_stream *s = container_of(node, struct tls_stream, link);
        struct env_peer peer;
        X509 *certificate = s->state == OPEN ? SSL_get0_peer_certificate(s->ssl) : NULL;
        if (certificate == NULL)
            continue;
        env_stream_peer(s->under, &peer);
        if (strcmp(peer.address, address) == 0)
            return certificate;
    }
    return NULL;
}

void tls_streams_end_refused(struct tls *tls)
{
    list_for_each(node, &tls->streams) {
        struct tls_stream *s = container_of(node, struct tls_stream, link);
        if (!s->closing && s->end_rc == ERR_OK)
            end_if_refused(s);
    }
}

void tls_streams_note_clients(struct tls *tls)
{
    list_for_each(node, &tls->streams) {
        note_client(container_of(node, struct tls_stream, link));
    }
}

void tls_stream_close(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    if (s->closing)
        return;
    s->closing = true;
    list_remove(&s->arrival);
    leave_handshakes(s);
    if (list_empty(&s->tls->arrivals))
        env_timer_stop(s->tls->env, &s->tls->handshake_timer);
    env_timer_stop(s->tls->env, &s->advance_timer);
    env_stream_close(s->under);
    while (!list_empty(&s->waiting)) {
        struct tls_write *w = container_of(list_pop_front(&s->waiting), struct tls_write, link);
        env_stream_write(s->under, NULL, 0, &w->under); /* ends with ERR_CLOSED */
    }
}

void tls_stream_peer(struct env_stream *base, struct env_peer *ret)
{
    struct tls_stream *s = stream_of(base);
    env_stream_peer(s->under, ret);
    if (s->state != OPEN)
        return;
    leave_handshakes(s); /* see HANDSHAKES_MAX */
    X509 *certificate = SSL_get1_peer_certificate(s->ssl);
    ret->has_certificate = certificate != NULL;
    ret->is_stranger = certificate == NULL;
    ret->is_node = certificate != NULL && tls_is_node(s->tls, certificate);
    s->was_node = s->was_node || ret->is_node;
    /* Nodes are few, and send many small records. OpenSSL overwrites a whole buffer each time that it frees one. */
    if (ret->is_node)
        (void)SSL_clear_mode(s->ssl, SSL_MODE_RELEASE_BUFFERS);
    ret->is_gateway = certificate != NULL && tls_is_gateway(s->tls, certificate);
    if (certificate != NULL)
        tls_common_name(certificate, ret->name, sizeof ret->name);
    X509_free(certificate);
}
