/* Parses a script: commands with their input and expected output (script.h). */
#include "script.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

static void exit_with_error(unsigned line, const char *what)
{
    fprintf(stderr, "raft_script: line %u: %s\n", line, what);
    exit(2);
}

/* Returns the line at `*at` without its newline, moves `*at` to the next line, and adds 1 to `*line`. */
static struct bytes take_line(const char **at, unsigned *line)
{
    const char *end = strchr(*at, '\n');
    struct bytes text = bytes_from(*at, end != NULL ? (size_t)(end - *at) : strlen(*at));
    *at = end != NULL ? end + 1 : *at + text.len;
    ++*line;
    return text;
}

static bool is_blank(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!isspace(text.data[i]))
            return false;
    return true;
}

static bool is_comment(struct bytes text)
{
    size_t i = 0;
    while (i < text.len && isspace(text.data[i]))
        i++;
    return i < text.len && text.data[i] == '#';
}

/* Returns a copy of the text without white space around it. */
static char *trimmed(struct buf *b)
{
    size_t from = 0, to = b->len;
    while (from < to && isspace(b->data[from]))
        from++;
    while (to > from && isspace(b->data[to - 1]))
        to--;
    return strndup(b->data != NULL ? (char *)b->data + from : "", to - from);
}

static void add_value(struct script_arg *arg, const char *text, size_t len, unsigned line)
{
    if (arg->count == VALUES_MAX || len >= sizeof arg->value[0])
        exit_with_error(line, "too long a value");
    memcpy(arg->value[arg->count], text, len);
    arg->value[arg->count++][len] = '\0';
}

/* Parses a list of values such as "a, b, c)". `at`: the position after the opening parenthesis. Returns the position
 * after the closing one. */
static const char *take_list(struct script_arg *arg, const char *at, unsigned line)
{
    for (;;) {
        while (*at == ' ')
            at++;
        size_t len = strcspn(at, ",)");
        if (at[len] == '\0')
            exit_with_error(line, "a list without its end");
        add_value(arg, at, len, line);
        at += len + 1;
        if (at[-1] == ')')
            return at;
    }
}

/* Parses a command such as: add-nodes 3 voters=(1, 2, 3) index=10 */
static void parse_command(const char *at, struct script_cmd *cmd)
{
    size_t len = strcspn(at, " ");
    if (len >= sizeof cmd->name)
        exit_with_error(cmd->line, "too long a command");
    memcpy(cmd->name, at, len);
    cmd->name[len] = '\0';
    for (at += len; at[strspn(at, " ")] != '\0';) {
        at += strspn(at, " ");
        if (cmd->nargs == ARGS_MAX)
            exit_with_error(cmd->line, "too many arguments");
        struct script_arg *arg = &cmd->args[cmd->nargs++];
        memset(arg, 0, sizeof *arg);
        len = strcspn(at, " =");
        if (len >= sizeof arg->key)
            exit_with_error(cmd->line, "too long a key");
        memcpy(arg->key, at, len);
        at += len;
        if (*at != '=')
            continue;
        at++;
        if (*at == '(') {
            at = take_list(arg, at + 1, cmd->line);
        } else {
            len = strcspn(at, " ");
            add_value(arg, at, len, cmd->line);
            at += len;
        }
    }
}

static void echo_line(struct buf *echo, struct bytes text)
{
    say(echo, "%.*s\n", (int)text.len, (const char *)text.data);
}

bool script_next(const char **at, unsigned *line, struct buf *echo, struct script_cmd *cmd)
{
    struct buf command = { 0 }, input = { 0 }, expected = { 0 };
    struct bytes text;
    *cmd = (struct script_cmd){ 0 };
    /* skips blank lines and comments */
    for (;;) {
        if (**at == '\0')
            return false;
        text = take_line(at, line);
        echo_line(echo, text);
        if (!is_blank(text) && !is_comment(text))
            break;
    }
    cmd->line = *line;
    /* a \ at the end of a line continues the command on the next line */
    for (;; text = take_line(at, line), echo_line(echo, text)) {
        bool more = text.len > 0 && text.data[text.len - 1] == '\\';
        say(&command, "%.*s", (int)(text.len - more), (const char *)text.data);
        if (!more)
            break;
    }
    /* the input, up to "----" */
    for (;;) {
        if (**at == '\0')
            exit_with_error(*line, "a command without ----");
        text = take_line(at, line);
        if (bytes_equal(text, BYTES("----")))
            break;
        echo_line(echo, text);
        say(&input, "%.*s\n", (int)text.len, (const char *)text.data);
    }
    say(echo, "----\n");
    /* the expected output, up to a blank line */
    while (**at != '\0') {
        const char *before = *at;
        text = take_line(at, line);
        if (text.len == 0) {
            *at = before; /* the blank line belongs to the next command */
            --*line;
            break;
        }
        say(&expected, "%.*s\n", (int)text.len, (const char *)text.data);
    }
    char *trimmed_command = trimmed(&command);
    parse_command(trimmed_command, cmd);
    free(trimmed_command);
    cmd->input = trimmed(&input);
    cmd->expected = strndup(expected.data != NULL ? (char *)expected.data : "", expected.len);
    buf_free(&command);
    buf_free(&input);
    buf_free(&expected);
    return true;
}

void script_cmd_free(struct script_cmd *cmd)
{
    free(cmd->input);
    free(cmd->expected);
}

const struct script_arg *script_arg(const struct script_cmd *cmd, const char *key)
{
    for (unsigned i = 0; i < cmd->nargs; i++)
        if (strcmp(cmd->args[i].key, key) == 0)
            return &cmd->args[i];
    return NULL;
}

const char *script_value(const struct script_cmd *cmd, const char *key, const char *default_value)
{
    const struct script_arg *arg = script_arg(cmd, key);
    return arg != NULL && arg->count > 0 ? arg->value[0] : default_value;
}

unsigned long script_number(const struct script_cmd *cmd, const char *key,
                            unsigned long default_value)
{
    const char *text = script_value(cmd, key, NULL);
    return text != NULL ? strtoul(text, NULL, 10) : default_value;
}

bool script_flag(const struct script_cmd *cmd, const char *key)
{
    const struct script_arg *arg = script_arg(cmd, key);
    return arg != NULL && (arg->count == 0 || strcmp(arg->value[0], "true") == 0);
}
