/* The function main() of `flotilla`, and what belongs to the whole process: signals and standard streams. The rest
 * begins with cli_main() in run.c. */
#include <fcntl.h>
#include <locale.h>
#include <stddef.h>
#include <unistd.h>

#include "base/digest.h"
#include "cli.h"
#include "commit.h"

/* The options of jemalloc; the environment variable MALLOC_CONF overrides them. Huge pages make a large cache faster.
 * There are few arenas, because each keeps freed memory. */
__attribute__((visibility("default"))) const char *malloc_conf = "thp:always,narenas:4";

static volatile sig_atomic_t interrupted;

static void on_interrupt(int signal_number)
{
    (void)signal_number;
    interrupted = 1;
}

/* From now on Ctrl-C sets the returned flag instead of ending the process. With `and_sigterm`, SIGTERM and SIGHUP do
 * the same. If SIGHUP is ignored already, it stays ignored: under nohup the program must keep running when the terminal
 * closes. */
static volatile sig_atomic_t *catch_interrupts(bool and_sigterm)
{
    /* without SA_RESTART: a signal interrupts system calls that wait */
    struct sigaction action = { .sa_handler = on_interrupt };
    sigemptyset(&action.sa_mask);
    sigaction(SIGINT, &action, NULL);
    if (and_sigterm) {
        struct sigaction present;
        sigaction(SIGTERM, &action, NULL);
        if (sigaction(SIGHUP, NULL, &present) == 0 && present.sa_handler != SIG_IGN)
            sigaction(SIGHUP, &action, NULL);
    }
    return &interrupted;
}

/* Opens /dev/null in place of standard streams that are closed. Otherwise the next file or socket that the program
 * opens would get the number of such a stream: it would be read as standard input, or messages would be written into
 * it. Standard input is opened for writing, and standard output for reading: using them still fails, as with a closed
 * stream. */
static void replace_closed_streams(void)
{
    static const int modes[] = { O_WRONLY, O_RDONLY, O_RDWR };
    for (int fd = 0; fd <= 2; fd++)
        if (fcntl(fd, F_GETFD) < 0)
            (void)!open("/dev/null", modes[fd]); /* gets the lowest free number, which is `fd` */
}

int main(int argc, char **argv)
{
    replace_closed_streams();
    /* Unbuffered, the messages of commands that share a log would be mixed letter by letter. A terminal also shows
     * unfinished lines, such as progress. */
    if (!isatty(STDERR_FILENO))
        setvbuf(stderr, NULL, _IOLBF, 0);
    (void)!digest_init(); /* without it digests are only slower */
    /* for the widths of characters in tables; numbers keep the format of the locale C */
    setlocale(LC_CTYPE, "C.UTF-8");
    struct cli cli = { .in = stdin,
                       .out = stdout,
                       .err = stderr,
                       .catch_interrupts = catch_interrupts,
                       .commit = FLOTILLA_COMMIT };
    return cli_main(&cli, argc, argv);
}
