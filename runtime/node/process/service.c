#include "process/service.h"

#include <fcntl.h>
#include <ftw.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "uv/output.h"

void node_service_print(FILE *to, const char *format, ...)
{
    struct output o;
    va_list args;
    if (output_open(fcntl(fileno(to), F_DUPFD_CLOEXEC, 3), &o, NULL) != ERR_OK)
        o = (struct output){ fcntl(fileno(to), F_DUPFD_CLOEXEC, 3), /* ended */ -1 };
    va_start(args, format);
    vdprintf(o.fd, format, args);
    va_end(args);
    output_close(&o, NODE_SERVICE_READER_MS);
}

void node_service_notify(const char *message, int flags)
{
    struct sockaddr_un to = { .sun_family = AF_UNIX };
    const char *path = getenv("NOTIFY_SOCKET");
    size_t len = path != NULL ? strlen(path) : 0;
    int fd =
        len > 0 && len < sizeof to.sun_path ? socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;
    if (fd < 0)
        return;
    memcpy(to.sun_path, path, len);
    if (path[0] == '@') /* an abstract socket, which is no file */
        to.sun_path[0] = '\0';
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    ssize_t n = sendto(fd, message, strlen(message), flags | MSG_NOSIGNAL,
                       (const struct sockaddr *)&to, size);
    (void)n;
    close(fd);
}

uint64_t node_service_watchdog_us(void)
{
    const char *us = getenv("WATCHDOG_USEC"), *pid = getenv("WATCHDOG_PID");
    return us != NULL && (pid == NULL || strtol(pid, NULL, 10) == getpid()) ? strtoull(us, NULL, 10)
                                                                            : 0;
}

/* For nftw(): ends the walk at a file of another user that this one cannot change. */
static int stop_at_foreign(const char *path, const struct stat *file, int kind, struct FTW *place)
{
    return kind != FTW_NS && file->st_uid != geteuid() && access(path, R_OK | W_OK) != 0 &&
           strcmp(path + place->base, "lost+found") != 0;
}

void node_service_print_failure(const struct err *e, const char *data_dir)
{
    enum { DESCRIPTORS = 8 };
    if (e->msg[0] != '\0' && (e->code == ERR_PERMISSION_DENIED || e->code == ERR_IO) &&
        nftw(data_dir, stop_at_foreign, DESCRIPTORS, /* flags */ 0) > 0)
        node_service_print(
            stderr,
            "flotilla: %s\nanother user owns files of the node; give them to this user: sudo "
            "chown -R %u %s\n",
            e->msg, (unsigned)geteuid(), data_dir);
    else if (e->msg[0] != '\0')
        node_service_print(stderr, "flotilla: %s\n", e->msg);
}

uint64_t node_service_raise_descriptor_limit(void)
{
    enum { ENOUGH = 1 << 20 };
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    /* RLIM_INFINITY is greater than ENOUGH */
    rlim_t wanted = limit.rlim_max < ENOUGH ? limit.rlim_max : ENOUGH;
    if (limit.rlim_cur < wanted) {
        struct rlimit raised = { .rlim_cur = wanted, .rlim_max = limit.rlim_max };
        if (setrlimit(RLIMIT_NOFILE, &raised) == 0)
            limit = raised;
    }
    return limit.rlim_cur;
}
