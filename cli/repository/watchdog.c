#include "watchdog.h"

#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/duration.h"
#include "base/units.h"
#include "cli.h"

enum {
    DEFAULT_MS = 90000,
    FOLDER_FACTOR = 4, /* the sync of a large file shows no progress */
};

uint64_t watchdog_limit_ms(void)
{
    const char *text = getenv("FLOTILLA_REPOSITORY_TIMEOUT");
    uint64_t ns = 0;
    return text != NULL && units_parse_ns(text, &ns, NULL) == ERR_OK && ns >= SECOND ? ns / MS
                                                                                     : DEFAULT_MS;
}

/* Runs in a thread of its own. */
static void end_process(union sigval unused)
{
    static const char message[] = "flotilla: the file system of the backups does not answer: check "
                                  "its server, or raise FLOTILLA_REPOSITORY_TIMEOUT\n";
    (void)unused;
    (void)!write(STDERR_FILENO, message, sizeof message - 1);
    _exit(CLI_FAILED);
}

struct watchdog watchdog_start(void)
{
    struct sigevent event = { .sigev_notify = SIGEV_THREAD, .sigev_notify_function = end_process };
    struct itimerspec limit = { .it_value.tv_sec =
                                    (time_t)(watchdog_limit_ms() * FOLDER_FACTOR / 1000) };
    struct watchdog w = { 0 };
    w.error = timer_create(CLOCK_MONOTONIC, &event, &w.timer);
    if (w.error == 0)
        timer_settime(w.timer, 0, &limit, NULL);
    return w;
}

void watchdog_stop(const struct watchdog *w)
{
    if (w->error == 0)
        timer_delete(w->timer);
}
