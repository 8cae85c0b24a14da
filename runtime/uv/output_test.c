/* Output to a pipe, a socket and a terminal whose reader stops, and later continues. */
#include "base/test.h"

#include <errno.h>
#include <fcntl.h>
#include <pty.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include "uv/output.h"

enum { PIPE, NONBLOCKING_PIPE, SOCKET, TERMINAL, KINDS, LINE_BYTES = 100, PATIENT_MS = 60000 };

/* Returns the descriptor from which the lines can be read. */
static int open_kind(int kind, struct output *ret)
{
    struct termios raw = { 0 };
    struct err e = { 0 };
    int fds[2];
    cfmakeraw(&raw);
    CHECK_EQ(kind == SOCKET     ? socketpair(AF_UNIX, SOCK_STREAM, 0, fds)
             : kind == TERMINAL ? openpty(&fds[0], &fds[1], NULL, &raw, NULL)
                                : pipe(fds),
             0);
    if (kind == NONBLOCKING_PIPE)
        fcntl(fds[1], F_SETFL, O_NONBLOCK);
    CHECK_OK(output_open(fds[1], ret, &e), e);
    return fds[0];
}

static const char *line(unsigned number, char text[LINE_BYTES + 1])
{
    snprintf(text, LINE_BYTES + 1, "%0*u\n", LINE_BYTES - 1, number);
    return text;
}

/* Writes lines until many were refused, and returns how many were accepted. */
static unsigned fill(const struct output *o)
{
    char text[LINE_BYTES + 1];
    unsigned count = 0;
    for (unsigned refused = 0; refused < 20;) {
        if (write(o->fd, line(count, text), LINE_BYTES) == LINE_BYTES) {
            count++;
            continue;
        }
        CHECK_EQ(errno, EAGAIN);
        refused++;
        usleep(1000);
    }
    return count;
}

static void check_lines(int reader, unsigned count)
{
    char text[LINE_BYTES + 1], expected[LINE_BYTES + 1];
    FILE *in = fdopen(reader, "r");
    for (unsigned i = 0; i < count; i++)
        CHECK_STR(fgets(text, sizeof text, in), line(i, expected));
    fclose(in);
}

TEST(a_reader_that_continues_gets_all_accepted_lines_in_order)
{
    for (int kind = 0; kind < KINDS; kind++) {
        struct output o;
        int reader = open_kind(kind, &o);
        check_lines(reader, fill(&o));
        output_close(&o, PATIENT_MS);
    }
}

TEST(the_end_waits_only_for_a_reader_that_reads)
{
    signal(SIGPIPE, SIG_IGN);
    for (int kind = 0; kind < KINDS; kind++) {
        struct output o;
        int reader = open_kind(kind, &o);
        (void)fill(&o);
        output_finish(&o, /* ms */ 10);
        close(reader);
        output_close(&o, /* for ever */ -1);
    }
    struct output o;
    char text[LINE_BYTES + 1];
    int reader = open_kind(PIPE, &o);
    fcntl(reader, F_SETFL, O_NONBLOCK);
    for (unsigned i = 0; i < 100; i++)
        CHECK_EQ(write(o.fd, line(i, text), LINE_BYTES), LINE_BYTES);
    output_close(&o, PATIENT_MS);
    check_lines(reader, 100);
}

TEST(a_new_target_replaces_one_that_hangs)
{
    struct output o;
    struct err e = { 0 };
    int old = open_kind(NONBLOCKING_PIPE, &o), fd = o.fd, fds[2];
    (void)fill(&o);
    CHECK_EQ(pipe(fds), 0);
    CHECK_OK(output_redirect(&o, fds[1], &e), e);
    CHECK_EQ(o.fd, fd);
    check_lines(fds[0], fill(&o));
    output_close(&o, PATIENT_MS);
    close(old);
}

TEST_MAIN()
