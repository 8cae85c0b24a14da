/* Parses the command line: finds the command, its options and arguments, and runs it. */
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "base/nearest.h"
#include "base/quoted.h"
#include "cli.h"
#include "primitives.h"
#include "repository/repository.h"
#include "text.h"

enum { NAME_BYTES_MAX = 64 };

static const struct cli_option globals[] = {
    { "endpoint", 'e', "ADDRESS",
      "the node: host:port or unix:/path; several with commas (default: $FLOTILLA_ENDPOINT, "
      "else " FLOTILLA_ENDPOINT_DEFAULT ")" },
    { "certs", 0, "DIR",
      "encrypt with TLS: a directory with user.crt, user.key, ca.crt and perhaps ca.crl, a revocation list (default: $FLOTILLA_CERTS)" },
    { "user", 0, "NAME",
      "log in as this user with a password; --certs needs only ca.crt then (default: $FLOTILLA_USER)" },
    { "password-file", 0, "FILE",
      "the password for --user (default: $FLOTILLA_PASSWORD, else the terminal asks for it)" },
    { "namespace", 'n', "NAME", "the namespace of the keys (default: default)" },
    { "nearest", 0, NULL, "of several endpoints, prefer the one that answers fastest" },
    { "output", 'o', "FORMAT", "table (default), json, lua or raw" },
    { "timeout", 0, "MS", "give up after MS milliseconds (default: 10000)" },
    { "help", 'h', NULL, "show what a command does, with examples" },
    { "version", 'V', NULL, "show the version" },
    { 0 },
};

const struct cli_option *cli_global_options(void)
{
    return globals;
}

const struct cli_command *cli_command_at(size_t i)
{
    static const struct cli_command *const tables[] = {
        cli_node_commands,          cli_kv_commands,     cli_kv_load_commands, cli_kv_dump_commands,
        cli_repository_commands,    cli_backup_commands, cli_restore_commands, cli_recover_commands,
        cli_policy_folder_commands, cli_policy_commands, cli_config_commands,  cli_console_commands,
        cli_cert_commands,          cli_token_commands,  cli_sim_commands,
    };
    for (size_t n = 0; n < sizeof tables / sizeof tables[0]; n++)
        for (const struct cli_command *c = tables[n]; c->name != NULL; c++)
            if (i-- == 0)
                return c;
    return NULL;
}

/* ---- Errors ---- */

/* Escapes a word of the command line wherever a message repeats it: file names have no quotes, and neither have the
 * messages of scripts and of earlier versions. */
static void escape_word(char *message, size_t size, const char *word)
{
    size_t len = strlen(word);
    for (char *at = message; len > 0 && (at = strstr(at, word)) != NULL; at++)
        quoted_escape(message, size, (size_t)(at - message), (size_t)(at - message) + len);
}

static PRINTF_LIKE(2, 0) void print_error(struct cli *cli, const char *fmt, va_list args)
{
    va_list copy;
    va_copy(copy, args);
    size_t size = 4 * (size_t)vsnprintf(NULL, 0, fmt, copy) + 1; /* an escape has up to 4 bytes */
    va_end(copy);
    char *message = must_malloc(size);
    quoted_vformat(message, size, fmt, args);
    for (int i = 0; i < cli->word_count; i++) {
        const char *equals = strchr(cli->words[i], '=');
        escape_word(message, size, cli->words[i]);
        escape_word(message, size, equals != NULL ? equals + 1 : "");
    }
    fflush(cli->out);
    fprintf(cli->err, "flotilla%s%s: ", cli->command != NULL ? " " : "",
            cli->command != NULL ? cli->command->name : "");
    text_print(cli->err, BYTES(message));
    free(message);
    fputc('\n', cli->err);
}

int cli_fail(struct cli *cli, int code, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    print_error(cli, fmt, args);
    va_end(args);
    return code;
}

void cli_warn(struct cli *cli, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    print_error(cli, fmt, args);
    va_end(args);
}

int cli_usage(struct cli *cli, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    print_error(cli, fmt, args);
    va_end(args);
    const struct cli_command *c = cli->command;
    if (c != NULL)
        fprintf(cli->err, "usage: flotilla %s%s%s%s\nsee: flotilla %s --help\n", c->name,
                c->options != NULL && c->options[0].name != NULL ? " [OPTION]..." : "",
                c->arguments[0] != '\0' ? " " : "", c->arguments, c->name);
    else
        fprintf(cli->err, "see: flotilla help\n");
    return CLI_USAGE;
}

bool cli_number(struct cli *cli, const char *what, const char *text, uint64_t max, uint64_t *ret,
                int *code)
{
    char *end;
    errno = 0;
    uint64_t n = strtoull(text, &end, 10);
    if (text[0] < '0' || text[0] > '9' || *end != '\0') {
        *code = cli_usage(cli, "%s must be a whole number, not \"%s\"", what, text);
        return false;
    }
    if (errno != 0 || n > max) {
        *code = cli_usage(cli, "%s is %s: the maximum is %" PRIu64, what, text, max);
        return false;
    }
    *ret = n;
    return true;
}

/* ---- Options ---- */

/* What getopt_long() returns for an option: GLOBAL_FIRST + i for the long name of global option `i`, COMMAND_FIRST + i
 * for the long name of the command's option `i`, and the letter for a short option. LONG_OPTIONS_MAX: the most
 * options that a command and `globals` have together. */
enum { GLOBAL_FIRST = 1000, COMMAND_FIRST = 2000, LONG_OPTIONS_MAX = 40 };

/* The options in the form that getopt_long() needs. */
struct parser {
    struct option longs[LONG_OPTIONS_MAX];
    char shorts[2 * LONG_OPTIONS_MAX];
    size_t count;
};

/* Adds an option. `value`: what getopt_long() returns for its long name. */
static void add_option(struct parser *p, const struct cli_option *o, int value)
{
    p->longs[p->count++] =
        (struct option){ o->name, o->argument != NULL ? required_argument : no_argument, NULL,
                         value };
    if (o->letter != 0) {
        size_t at = strlen(p->shorts);
        p->shorts[at] = o->letter;
        if (o->argument != NULL)
            p->shorts[at + 1] = ':';
    }
}

/* Adds the options of the command (NULL: none) and the global options. `mode` as for parse_options(). */
static void make_parser(struct parser *p, const struct cli_command *command, const char *mode)
{
    memset(p, 0, sizeof *p);
    strcpy(p->shorts, mode);
    /* The options of the command come first, because getopt uses the first of two equal names: the
     * command "catalog show" has its own --version. */
    for (int i = 0; command != NULL && command->options != NULL && command->options[i].name != NULL;
         i++)
        add_option(p, &command->options[i], COMMAND_FIRST + i);
    for (int i = 0; globals[i].name != NULL; i++)
        add_option(p, &globals[i], GLOBAL_FIRST + i);
}

/* Finds the first two long options that begin with `name`, and returns how many it has found. An option with exactly
 * this name is the only match. */
static size_t find_options(const struct parser *p, const char *name, const struct option *ret[2])
{
    size_t count = 0;
    for (const struct option *o = p->longs; o < p->longs + p->count; o++) {
        if (strcmp(o->name, name) == 0) {
            ret[0] = o;
            return 1;
        }
        if (count < 2 && strncmp(o->name, name, strlen(name)) == 0)
            ret[count++] = o;
    }
    return count;
}

/* Prints the error for an option that getopt_long() has refused. `result`: what it returned, ':' (the argument is
 * missing) or '?'. Returns CLI_USAGE. */
static int print_bad_option(struct cli *cli, const struct parser *p, char **argv, int result)
{
    const char *word = argv[optind - 1];
    if (result == ':')
        return cli_usage(cli, "the option %s needs an argument", word);
    if (strncmp(word, "--", 2) != 0)
        return cli_usage(cli, "there is no option -%c%s", optopt,
                         cli->command != NULL && cli->command->most != 0
                             ? "; put -- before an argument that begins with -"
                             : "");
    char name[NAME_BYTES_MAX];
    snprintf(name, sizeof name, "%.*s", (int)strcspn(word + 2, "="), word + 2);
    const struct option *found[2];
    size_t count = find_options(p, name, found);
    if (count == 1)
        return cli_usage(cli, "the option --%s takes no argument", found[0]->name);
    if (count == 2)
        return cli_usage(cli, "--%s is ambiguous: write the whole name, such as --%s or --%s", name,
                         found[0]->name, found[1]->name);
    const char *names[LONG_OPTIONS_MAX];
    for (size_t i = 0; i < p->count; i++)
        names[i] = p->longs[i].name;
    const char *meant = nearest(name, names, p->count);
    if (meant != NULL)
        return cli_usage(cli, "there is no option --%s; did you mean --%s?", name, meant);
    return cli_usage(cli, "there is no option --%s", name);
}

/* Keeps the long option that getopt_long() has just refused, if it may be an option of a config. */
static bool take_flag(struct cli *cli, const struct parser *p, int argc, char **argv)
{
    const char *word = argv[optind - 1];
    char name[NAME_BYTES_MAX];
    if (cli->command == NULL || !cli->command->sets_config || optopt != 0 ||
        strncmp(word, "--", 2) != 0 || cli->flag_count == CLI_FLAGS_MAX)
        return false;
    snprintf(name, sizeof name, "%.*s", (int)strcspn(word + 2, "="), word + 2);
    for (size_t i = 0; i < p->count; i++)
        if (nearest_distance(name, p->longs[i].name) <= 2) /* a typing error in one of these */
            return false;
    if (find_options(p, name, (const struct option *[2]){ 0 }) > 0)
        return false;
    bool has_value = strchr(word, '=') == NULL && optind < argc && argv[optind][0] != '-';
    cli->flags[cli->flag_count][0] = word + 2;
    cli->flags[cli->flag_count++][1] = has_value ? argv[optind++] : NULL;
    return true;
}

int cli_apply_global_option(struct cli *cli, int which, const char *argument, bool *help)
{
    static const char *const formats[] = { "table", "json", "lua", "raw" };
    int code = -1;
    uint64_t n;
    switch (globals[which].name[0]) { /* names with the same first letter share a case */
    case 'e':
        cli->endpoint = argument;
        cli->endpoint_from = "--endpoint";
        break;
    case 'c':
        cli->certs = argument;
        break;
    case 'u':
        cli->user = argument;
        break;
    case 'p':
        cli->password_file = argument;
        break;
    case 'n':
        if (globals[which].argument == NULL) {
            cli->prefers_nearest = true;
            break;
        }
        cli->namespace_name = argument;
        cli->namespace_given = true;
        break;
    case 'o':
        for (unsigned i = 0; i < 4; i++)
            if (strcmp(argument, formats[i]) == 0) {
                cli->format = (enum cli_format)i;
                return -1;
            }
        return cli_usage(cli, "there is no output format \"%s\"; use table, json, lua or raw",
                         argument);
    case 't':
        if (cli_number(cli, "--timeout", argument, 3600000, &n, &code))
            cli->timeout_ms = (uint32_t)n;
        break;
    case 'h':
        *help = true;
        break;
    case 'v':
        fprintf(cli->out, "flotilla %s", flotilla_version());
        if (cli->commit != NULL && cli->commit[0] != '\0')
            fprintf(cli->out, " (commit %s)", cli->commit);
        fputc('\n', cli->out);
        return CLI_OK;
    }
    return code;
}

/* Returns true if a command accepts the global option with this long name. */
static bool accepts(const struct cli_command *c, const char *global)
{
    switch (global[0]) {
    case 'c': /* certs */
    case 'e': /* endpoint */
    case 't': /* timeout */
    case 'u': /* user */
    case 'p': /* password-file */
        return c->connects;
    case 'n':
        return strcmp(global, "nearest") == 0 ? c->connects : c->has_namespace;
    case 'o': /* output */
        return c->formats;
    }
    return true;
}

/* Parses options. `mode` is the beginning of getopt's option string: ":" parses all options, "+:" only those before the
 * command's name. Sets `*help` if --help is one of them. Returns -1 to continue, or an exit code to end the program
 * with. */
static int parse_options(struct cli *cli, int argc, char **argv, const char *mode, bool *help)
{
    struct parser p;
    make_parser(&p, cli->command, mode);
    opterr = 0;
    for (;;) {
        int option = getopt_long(argc, argv, p.shorts, p.longs, NULL);
        if (option == -1)
            return -1;
        if (option == '?' && take_flag(cli, &p, argc, argv))
            continue;
        if (option == '?' || option == ':')
            return print_bad_option(cli, &p, argv, option);
        /* a short option: replaces its letter by the number of its long name */
        for (int i = 0; option < GLOBAL_FIRST && globals[i].name != NULL; i++)
            if (globals[i].letter == option)
                option = GLOBAL_FIRST + i;
        for (int i = 0; option < GLOBAL_FIRST && cli->command->options[i].name != NULL; i++)
            if (cli->command->options[i].letter == option)
                option = COMMAND_FIRST + i;
        if (option >= COMMAND_FIRST) {
            cli->given[option - COMMAND_FIRST] = optarg != NULL ? optarg : "";
            continue;
        }
        const char *name = globals[option - GLOBAL_FIRST].name;
        if (cli->command != NULL && !accepts(cli->command, name))
            return cli_usage(cli, "--%s does not apply to this command", name);
        int code = cli_apply_global_option(cli, option - GLOBAL_FIRST, optarg, help);
        if (code != -1)
            return code;
    }
}

const char *cli_given(const struct cli *cli, const char *option)
{
    for (int i = 0; cli->command->options != NULL && cli->command->options[i].name != NULL; i++)
        if (strcmp(cli->command->options[i].name, option) == 0)
            return cli->given[i];
    return NULL;
}

/* ---- Running a command ---- */

int cli_parse(struct cli *cli, int count, char **words, int *first, bool *help)
{
    const struct cli_command *c = cli->command;
    /* getopt_long() skips the first word. So it gets the last word of the command's name as the first one. */
    int skipped = *first - 1;
    optind = 0;
    int code = parse_options(cli, count - skipped, words + skipped, ":", help);
    *first = skipped + optind;
    if (code != -1 || *help)
        return code;
    if (count - *first < c->least)
        return cli_usage(cli, "an argument is missing");
    if (c->most >= 0 && count - *first > c->most)
        return cli_usage(cli, "\"%s\" is one argument too many", words[*first + c->most]);
    return -1;
}

/* Returns the command in C that the first one or two words name, and sets `*name_words`. NULL: there is none. */
static const struct cli_command *find_command(int count, char **words, int *name_words)
{
    const struct cli_command *c;
    char both[NAME_BYTES_MAX] = "";
    if (count > 1)
        snprintf(both, sizeof both, "%s %s", words[0], words[1]);
    for (size_t i = 0; count > 0 && (c = cli_command_at(i)) != NULL; i++) {
        *name_words = strcmp(c->name, both) == 0 ? 2 : 1;
        if (*name_words == 2 || strcmp(c->name, words[0]) == 0)
            return c;
    }
    return NULL;
}

int cli_flush(struct cli *cli, int code)
{
    if ((fflush(cli->out) != 0 || ferror(cli->out)) && errno != EPIPE && code == CLI_OK)
        return cli_fail(cli, CLI_FAILED, "could not write the output: %s", strerror(errno));
    clearerr(cli->out); /* for the next call, errno would no longer tell the reason */
    return code;
}

static int finish(struct cli *cli, int code)
{
    flotilla_close(cli->db);
    cli->db = NULL;
    return cli_flush(cli, code);
}

int cli_main(struct cli *cli, int argc, char **argv)
{
    cli->words = argv;
    cli->word_count = argc;
    cli->endpoint = getenv("FLOTILLA_ENDPOINT");
    cli->endpoint_from = "$FLOTILLA_ENDPOINT";
    if (cli->endpoint == NULL || cli->endpoint[0] == '\0') {
        cli->endpoint = FLOTILLA_ENDPOINT_DEFAULT;
        cli->endpoint_from = "the default";
    }
    cli->certs = getenv("FLOTILLA_CERTS");
    cli->user = getenv("FLOTILLA_USER");
    cli->namespace_name = "default";
    bool help = false;
    optind = 0; /* getopt_long() begins anew: a process may run several command lines */
    int code = parse_options(cli, argc, argv, "+:", &help);
    if (code != -1)
        return finish(cli, code);
    int rest = argc - optind; /* number of words after the global options */
    char **words = argv + optind;
    int name_words = 0;
    const struct cli_command *command = find_command(rest, words, &name_words);
    cli->command = NULL;
    if (command == NULL)
        return finish(cli, cli_run_in_lua(cli, rest, words, help));
    cli->command = command;
    int first = name_words;
    code = cli_parse(cli, rest, words, &first, &help);
    if (code == -1)
        code = help ? cli_run_in_lua(cli, name_words, words, /* wants_help */ true)
                    : cli->command->run(cli, rest - first, words + first);
    return finish(cli, code);
}
