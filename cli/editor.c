/* A line editor that uses libedit. While a line is read, Ctrl-C is read as an ordinary key and raises no SIGINT. */
#include "editor.h"

#include <errno.h>
#include <histedit.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <wchar.h>

enum {
    HISTORY_MAX = 2000, /* statements in the history */
    SHOWN_MAX = 120,    /* completions that are printed */
};

struct editor {
    struct editor_config config;
    EditLine *el;
    History *history;
    char prompt[64];
    char *line;   /* the line that editor_read() has returned last */
    bool dropped; /* the user has pressed Ctrl-C while the present line was read */
};

static struct editor *editor_of(EditLine *el)
{
    struct editor *ed = NULL;
    el_get(el, EL_CLIENTDATA, &ed);
    return ed;
}

static char *get_prompt(EditLine *el)
{
    return editor_of(el)->prompt;
}

/* Called by libedit for the key Ctrl-C. */
static unsigned char discard_line(EditLine *el, int key)
{
    (void)key;
    struct editor *ed = editor_of(el);
    ed->dropped = true;
    fputs("^C\n", ed->config.out);
    fflush(ed->config.out);
    return CC_EOF; /* el_gets() returns, and editor_read() checks `dropped` */
}

/* Called by libedit to read one character. Returns 1, 0 at the end of the input, or -1 for an error.
 *
 * A Ctrl-C that is pressed before editor_read() has put the terminal into raw mode still raises SIGINT. This function
 * turns that signal into the character Ctrl-C, so both cases discard the line. */
static int read_char(EditLine *el, wchar_t *ret)
{
    struct editor *ed = editor_of(el);
    mbstate_t state = { 0 };
    struct pollfd in = { .fd = fileno(ed->config.in), .events = POLLIN };
    for (;;) {
        if (*ed->config.interrupted != 0) {
            *ed->config.interrupted = 0;
            *ret = L'\003'; /* the key Ctrl-C */
            return 1;
        }
        /* a signal that comes just before poll() does not interrupt that call, so the flag is checked every 100 ms */
        int ready = poll(&in, 1, 100);
        char byte;
        if (ready == 0 || (ready < 0 && errno == EINTR))
            continue;
        ssize_t n = ready < 0 ? -1 : read(in.fd, &byte, 1);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return (int)n;
        size_t used = mbrtowc(ret, &byte, 1, &state);
        if (used == (size_t)-1) { /* an invalid sequence: this byte may begin a new character */
            memset(&state, 0, sizeof state);
            used = mbrtowc(ret, &byte, 1, &state);
        }
        if (used == (size_t)-1)
            memset(&state, 0, sizeof state);
        else if (used != (size_t)-2) /* -2: the character is not complete yet */
            return 1;
    }
}

/* ---- Completion ---- */

/* Returns the length of the longest common beginning of all words. */
static size_t common_length(char **words, size_t count)
{
    size_t n = strlen(words[0]);
    for (size_t i = 1; i < count; i++) {
        size_t k = 0;
        while (k < n && words[i][k] == words[0][k])
            k++;
        n = k;
    }
    while (n > 0 && ((unsigned char)words[0][n] & 0xc0) == 0x80)
        n--; /* a UTF-8 continuation byte: do not cut a character in two */
    return n;
}

/* Prints the possible completions in as many columns as fit into 78 characters, with 2 spaces between them. */
static void print_completions(struct editor *ed, char **words, size_t count)
{
    size_t widest = 0, columns;
    for (size_t i = 0; i < count && i < SHOWN_MAX; i++)
        widest = strlen(words[i]) > widest ? strlen(words[i]) : widest;
    columns = 78 / (widest + 2) > 0 ? 78 / (widest + 2) : 1;
    fputc('\n', ed->config.out);
    for (size_t i = 0; i < count && i < SHOWN_MAX; i++)
        fprintf(ed->config.out, "%-*s%s", (int)widest + 2, words[i],
                (i + 1) % columns == 0 || i + 1 == count ? "\n" : "");
    if (count > SHOWN_MAX)
        fprintf(ed->config.out, "\n... %zu more\n", count - SHOWN_MAX);
    fflush(ed->config.out);
}

/* Called by libedit for the Tab key. Completes the word before the cursor, or prints the possible completions. */
static unsigned char complete(EditLine *el, int key)
{
    (void)key;
    struct editor *ed = editor_of(el);
    const LineInfo *at = el_line(el);
    size_t len = (size_t)(at->cursor - at->buffer), start = 0, count = 0;
    char *up_to_cursor = strndup(at->buffer, len);
    if (up_to_cursor == NULL || ed->config.complete == NULL) {
        free(up_to_cursor);
        return CC_ERROR;
    }
    char **words = ed->config.complete(ed->config.user, up_to_cursor, &start, &count);
    unsigned char answer = CC_ERROR;
    if (count > 0 && start <= len) {
        size_t typed = len - start, common = common_length(words, count);
        /* what all completions have in common after the typed part; NULL: nothing */
        char *to_insert = common > typed && strncmp(words[0], up_to_cursor + start, typed) == 0
                              ? strndup(words[0] + typed, common - typed)
                              : NULL;
        if (to_insert != NULL && el_insertstr(el, to_insert) == 0) {
            answer = CC_REFRESH;
        } else if (count > 1) {
            print_completions(ed, words, count);
            answer = CC_REDISPLAY;
        }
        free(to_insert);
    }
    if (words != NULL)
        ed->config.words_free(words);
    free(up_to_cursor);
    return answer;
}

/* ---- History ---- */

/* Creates the parent directories of `file`, like mkdir -p. */
static void make_folders(const char *file)
{
    char *path = strdup(file);
    for (char *c = path != NULL ? strchr(path + 1, '/') : NULL; c != NULL; c = strchr(c + 1, '/')) {
        *c = '\0';
        (void)mkdir(path, 0700);
        *c = '/';
    }
    free(path);
}

/* Loads the history file, and shortens it if it has grown long. */
static void load_history(struct editor *ed)
{
    HistEvent event;
    const char *path = ed->config.history;
    FILE *f = path != NULL ? fopen(path, "r") : NULL;
    if (f == NULL)
        return;
    flock(fileno(f), LOCK_EX);
    int count = history(ed->history, &event, H_LOAD, path);
    if (count > 2 * HISTORY_MAX)
        history(ed->history, &event, H_SAVE, path);
    else if (count < 0 && fgetc(f) != EOF)
        fprintf(
            ed->config.err,
            "flotilla: the history %s is not loaded: its first line must be _HiStOrY_V2_, and lines must end with LF; correct or remove it\n",
            path);
    fclose(f);
}

static void open_history(struct editor *ed)
{
    HistEvent event;
    ed->history = history_init();
    if (ed->history == NULL)
        return;
    history(ed->history, &event, H_SETSIZE, HISTORY_MAX);
    history(ed->history, &event, H_SETUNIQUE, 1);
    load_history(ed);
    el_set(ed->el, EL_HIST, history, ed->history);
}

/* Appends a statement to the history file, which other consoles may write at the same time. */
static void append_history(const char *path, const char *statement)
{
    HistEvent event;
    /* libedit can save only a whole history, so make a temporary one with just this statement */
    History *one = history_init();
    make_folders(path);
    /* statements may have secret values, so only the user may read the file */
    mode_t old = umask(077);
    FILE *f = fopen(path, "a");
    umask(old);
    if (f != NULL && one != NULL) {
        flock(fileno(f), LOCK_EX);
        fseek(f, 0, SEEK_END);
        history(one, &event, H_SETSIZE, 1);
        history(one, &event, H_ENTER, statement);
        /* also writes libedit's header if the file is new */
        history(one, &event, H_SAVE_FP, f);
    }
    if (f != NULL)
        fclose(f);
    if (one != NULL)
        history_end(one);
}

void editor_add_to_history(struct editor *ed, const char *statement)
{
    HistEvent event;
    if (ed->history == NULL || statement[0] == '\0')
        return;
    history(ed->history, &event, H_ENTER, statement);
    /* Write to the file now, not in editor_close(): closing the terminal ends the program without warning. */
    if (ed->config.history != NULL)
        append_history(ed->config.history, statement);
}

/* ---- Interface ---- */

struct editor *editor_open(const struct editor_config *config)
{
    struct editor *ed = calloc(1, sizeof *ed);
    if (ed == NULL)
        return NULL;
    ed->config = *config;
    ed->el = el_init("flotilla", config->in, config->out, config->err);
    if (ed->el == NULL) {
        free(ed);
        return NULL;
    }
    el_set(ed->el, EL_CLIENTDATA, ed);
    el_set(ed->el, EL_PROMPT, get_prompt);
    el_set(ed->el, EL_EDITOR, "emacs");
    el_set(ed->el, EL_SIGNAL, 0);
    el_set(ed->el, EL_GETCFN, read_char);
    /* el_wset() instead of el_set(), which would copy the names to wide characters and never free the copies */
    el_wset(ed->el, EL_ADDFN, L"console-drop", L"forget the line", discard_line);
    el_wset(ed->el, EL_ADDFN, L"console-complete", L"complete the word", complete);
    open_history(ed);
    el_source(ed->el, NULL); /* the user's settings: ~/.editrc */
    el_set(ed->el, EL_BIND, "^C", "console-drop", NULL);
    el_set(ed->el, EL_BIND, "^I", "console-complete", NULL);
    el_set(ed->el, EL_BIND, "^R", "em-inc-search-prev", NULL);
    el_set(ed->el, EL_SETTY, "-d", "-isig", NULL); /* no SIGINT for Ctrl-C while a line is read */
    return ed;
}

enum editor_event editor_read(struct editor *ed, const char *prompt, const char **line)
{
    int len = 0;
    snprintf(ed->prompt, sizeof ed->prompt, "%s", prompt);
    ed->dropped = false;
    /* Put the terminal into raw mode before the prompt is printed: users may type as soon as they see the prompt. */
    el_set(ed->el, EL_PREP_TERM, 1);
    const char *text = el_gets(ed->el, &len);
    if (ed->dropped) {
        el_reset(ed->el);
        return EDITOR_DROPPED;
    }
    if (text == NULL || len <= 0) {
        fputc('\n', ed->config.out);
        return EDITOR_END;
    }
    free(ed->line);
    ed->line = strndup(text, (size_t)(text[len - 1] == '\n' ? len - 1 : len));
    *line = ed->line != NULL ? ed->line : "";
    return EDITOR_LINE;
}

void editor_close(struct editor *ed)
{
    if (ed == NULL)
        return;
    if (ed->history != NULL)
        history_end(ed->history);
    el_end(ed->el);
    free(ed->line);
    free(ed);
}
