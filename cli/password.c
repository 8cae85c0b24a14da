#include "password.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

/* Checks a password and copies it to `ret` without its line end. `what`: where it comes from, for messages. */
static int copy_password(struct cli *cli, const char *what, const char *text, size_t len,
                         char ret[PASSWORD_MAX + 1])
{
    if (len > 0 && text[len - 1] == '\n')
        len--;
    if (len > 0 && text[len - 1] == '\r')
        len--;
    if (len == 0)
        return cli_fail(cli, CLI_USAGE, "%s: the password is empty", what);
    if (memchr(text, '\n', len) != NULL || memchr(text, '\0', len) != NULL)
        return cli_fail(cli, CLI_USAGE, "%s: a password is a single line", what);
    if (len > PASSWORD_MAX)
        return cli_fail(cli, CLI_USAGE, "%s: a password has at most %d bytes", what,
                        (int)PASSWORD_MAX);
    memcpy(ret, text, len);
    ret[len] = '\0';
    return CLI_OK;
}

/* Reads a password from a file. `path` "-": from standard input. */
static int read_file(struct cli *cli, const char *path, char ret[PASSWORD_MAX + 1])
{
    /* room for CR LF, and for one byte more, which shows that the password is too long */
    char text[PASSWORD_MAX + 3];
    bool is_stdin = strcmp(path, "-") == 0;
    const char *what = is_stdin ? "standard input" : path;
    int fd = is_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
    size_t len = 0;
    ssize_t got = fd < 0 ? -1 : 1;
    /* EINTR is not retried: the program catches only signals that ask it to end, such as Ctrl-C */
    while (got > 0 && len < sizeof text) {
        got = read(fd, text + len, sizeof text - len);
        len += got > 0 ? (size_t)got : 0;
    }
    int code = got < 0 ? cli_fail(cli, CLI_FAILED, "could not read the password from %s: %s", what,
                                  strerror(errno))
                       : copy_password(cli, what, text, len, ret);
    explicit_bzero(text, sizeof text);
    if (fd > STDIN_FILENO)
        close(fd);
    return code;
}

/* ---- The terminal ---- */

/* Waits for a line, or for a signal that would end or stop the program. Returns false after a signal. */
static bool wait_for_line(int terminal, int signals)
{
    struct pollfd p[] = { { .fd = terminal, .events = POLLIN },
                          { .fd = signals, .events = POLLIN } };
    return poll(p, 2, -1) > 0 && p[1].revents == 0;
}

/* Asks for a password on the terminal, with echo turned off. Signals are blocked meanwhile, so that Ctrl-C ends the
 * program only after echo is restored. */
static int ask_for_password(struct cli *cli, int terminal, const char *prompt,
                            char ret[PASSWORD_MAX + 1])
{
    char text[4096]; /* the longest line that a terminal returns */
    struct termios with_echo, without_echo;
    sigset_t blocked, previous;
    if (tcgetattr(terminal, &with_echo) != 0)
        return cli_fail(cli, CLI_FAILED, "could not ask for the password: %s", strerror(errno));
    sigemptyset(&blocked);
    for (const int *s = (const int[]){ SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, 0 }; *s != 0; s++)
        sigaddset(&blocked, *s);
    sigprocmask(SIG_BLOCK, &blocked, &previous);
    int signals = signalfd(-1, &blocked, SFD_CLOEXEC);
    without_echo = with_echo;
    without_echo.c_lflag &= ~(tcflag_t)ECHO;
    tcsetattr(terminal, TCSAFLUSH, &without_echo);
    (void)!write(terminal, prompt, strlen(prompt));
    bool typed = wait_for_line(terminal, signals);
    ssize_t len = typed ? read(terminal, text, sizeof text) : -1;
    tcsetattr(terminal, TCSAFLUSH, &with_echo);
    (void)!write(terminal, "\n", 1);
    if (signals >= 0)
        close(signals);
    sigprocmask(SIG_SETMASK, &previous, NULL); /* a signal that came meanwhile takes effect here */
    int code = typed ? copy_password(cli, "the terminal", text, len > 0 ? (size_t)len : 0, ret)
                     : CLI_INTERRUPTED;
    explicit_bzero(text, sizeof text);
    return code;
}

static int ask_twice(struct cli *cli, int terminal, char ret[PASSWORD_MAX + 1])
{
    char again[PASSWORD_MAX + 1];
    int code = ask_for_password(cli, terminal, "new password: ", ret);
    if (code == CLI_OK)
        code = ask_for_password(cli, terminal, "the same again: ", again);
    if (code == CLI_OK && strcmp(ret, again) != 0)
        code = cli_fail(cli, CLI_USAGE, "the passwords do not match: nothing was changed");
    explicit_bzero(again, sizeof again);
    return code;
}

/* ---- Where the password comes from ---- */

int password_to_log_in(struct cli *cli, char ret[PASSWORD_MAX + 1])
{
    const char *text = getenv("FLOTILLA_PASSWORD");
    char prompt[200];
    if (cli->password_file != NULL)
        return read_file(cli, cli->password_file, ret);
    if (text != NULL && text[0] != '\0')
        return copy_password(cli, "$FLOTILLA_PASSWORD", text, strlen(text), ret);
    /* Ask on /dev/tty, because standard input may carry data, such as the value for kv put. */
    int terminal = open("/dev/tty", O_RDWR | O_CLOEXEC);
    if (terminal < 0)
        return cli_fail(cli, CLI_USAGE,
                        "there is no terminal to ask for the password of \"%s\": use "
                        "--password-file or $FLOTILLA_PASSWORD",
                        cli->user);
    snprintf(prompt, sizeof prompt, "password of %.100s: ", cli->user);
    int code = ask_for_password(cli, terminal, prompt, ret);
    close(terminal);
    return code;
}

bool password_needs_input(const struct cli *cli)
{
    const char *text = getenv("FLOTILLA_PASSWORD"), *file = cli->password_file;
    struct stat st;
    if (cli->user == NULL || cli->user[0] == '\0')
        return false;
    if (file != NULL)
        return strcmp(file, "-") == 0 || stat(file, &st) != 0 || !S_ISREG(st.st_mode);
    return text == NULL || text[0] == '\0';
}

int password_to_set(struct cli *cli, const char *file, char ret[PASSWORD_MAX + 1])
{
    if (file != NULL || !isatty(STDIN_FILENO))
        return read_file(cli, file != NULL ? file : "-", ret);
    return ask_twice(cli, STDIN_FILENO, ret);
}
