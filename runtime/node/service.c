#include "service.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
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
