/* Carries IPv4 packets between TUN devices, with a delay, jitter, loss and bandwidth for each direction of each pair
 * of hosts.
 *
 *   relay FD...     host N (from 1) has the Nth descriptor, and an address that ends in .N
 *
 * Lines on standard input set one direction: "FROM TO DELAY_US JITTER_US LOSS_PER_MILLION BYTES_PER_S", where 0 bytes
 * are no limit. Packets of a direction keep their order. The relay ends with its standard input. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <fcntl.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    HOSTS_MAX = 16,
    QUEUE_BYTES_MAX = 64 << 20,
    WAIT_US_MAX = 200000, /* like a router, a full link drops what would wait longer */
};

struct packet {
    struct packet *next;
    int64_t due;
    size_t len;
    unsigned char data[];
};

static struct link {
    long delay, jitter, loss, bytes_per_s;
    int64_t busy_until;
    size_t bytes;
    struct packet *first, *last;
} links[HOSTS_MAX + 1][HOSTS_MAX + 1];

static struct pollfd fds[HOSTS_MAX + 1];
static int hosts;

static int64_t now_us(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * INT64_C(1000000) + t.tv_nsec / 1000;
}

static void read_settings(void)
{
    static char text[65536];
    static size_t len;
    ssize_t n = read(0, text + len, sizeof text - len);
    if (n <= 0)
        exit(0);
    len += (size_t)n;
    for (char *end; (end = memchr(text, '\n', len)) != NULL;) {
        long a, b, delay, jitter, loss, bytes_per_s;
        *end++ = 0;
        if (sscanf(text, "%ld %ld %ld %ld %ld %ld", &a, &b, &delay, &jitter, &loss, &bytes_per_s) ==
                6 &&
            a >= 1 && a <= hosts && b >= 1 && b <= hosts) {
            links[a][b].delay = delay;
            links[a][b].jitter = jitter;
            links[a][b].loss = loss;
            links[a][b].bytes_per_s = bytes_per_s;
        }
        len -= (size_t)(end - text);
        memmove(text, end, len);
    }
}

static void receive(int from)
{
    static unsigned char data[65536];
    ssize_t n;
    for (int i = 0; i < 256 && (n = read(fds[from].fd, data, sizeof data)) >= 20; i++) {
        int to = data[19];
        if (data[0] >> 4 != 4 || to < 1 || to > hosts)
            continue;
        struct link *l = &links[from][to];
        int64_t now = now_us(), leaves = l->busy_until > now ? l->busy_until : now;
        if (random() % 1000000 < l->loss || l->bytes > QUEUE_BYTES_MAX ||
            leaves - now > WAIT_US_MAX)
            continue;
        l->busy_until = leaves + (l->bytes_per_s > 0 ? n * 1000000 / l->bytes_per_s : 0);
        struct packet *p = malloc(sizeof *p + (size_t)n);
        if (p == NULL)
            continue;
        p->next = NULL;
        p->due =
            l->busy_until + l->delay + (l->jitter > 0 ? random() % (2 * l->jitter) - l->jitter : 0);
        p->len = (size_t)n;
        memcpy(p->data, data, p->len);
        *(l->first != NULL ? &l->last->next : &l->first) = p;
        l->last = p;
        l->bytes += p->len;
    }
}

/* Returns the microseconds until the next packet is due. */
static int64_t deliver(void)
{
    int64_t now = now_us(), wait = 500000;
    for (int from = 1; from <= hosts; from++)
        for (int to = 1; to <= hosts; to++) {
            struct link *l = &links[from][to];
            while (l->first != NULL && l->first->due <= now) {
                struct packet *p = l->first;
                (void)!write(fds[to].fd, p->data, p->len);
                l->first = p->next;
                l->bytes -= p->len;
                free(p);
            }
            if (l->first != NULL && l->first->due - now < wait)
                wait = l->first->due - now;
        }
    return wait;
}

int main(int argc, char **argv)
{
    hosts = argc - 1;
    if (hosts < 1 || hosts > HOSTS_MAX)
        return 2;
    for (int i = 0; i <= hosts; i++) {
        fds[i] = (struct pollfd){ .fd = i == 0 ? 0 : atoi(argv[i]), .events = POLLIN };
        if (i > 0)
            fcntl(fds[i].fd, F_SETFL, O_NONBLOCK);
    }
    for (;;) {
        struct timespec wait = { .tv_nsec = deliver() * 1000 };
        if (ppoll(fds, (nfds_t)hosts + 1, &wait, NULL) <= 0)
            continue;
        if (fds[0].revents != 0)
            read_settings();
        for (int i = 1; i <= hosts; i++)
            if (fds[i].revents & POLLIN)
                receive(i);
    }
}
