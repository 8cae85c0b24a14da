/* Prints help, the man page and completions, from the table of commands. */
#include <string.h>

#include "cli.h"

static const char about[] = "a distributed, ordered key-value store with policies written in Lua";

static const struct {
    int code;
    const char *meaning;
} exit_codes[] = {
    { CLI_OK, "done" },
    { CLI_NO,
      "the answer is no: key not found, conflict, failed check, refused admin command, error in a script" },
    { CLI_USAGE, "a mistake in the command line or the config" },
    { CLI_FAILED,
      "the request was refused or failed; nothing was written (by kv load and restore: only a part)" },
    { CLI_UNREACHABLE, "no node answered in time; nothing was written" },
    { CLI_UNDETERMINED,
      "a write was sent and not answered: it may have happened; read the key before you repeat it" },
    { CLI_INTERRUPTED, "interrupted by Ctrl-C" },
};

static int name_and_arguments_width(const struct cli_command *c)
{
    return (int)(strlen(c->name) + 1 + strlen(c->arguments));
}

static void print_summary(FILE *out, const struct cli_command *c)
{
    int pad = 34 - name_and_arguments_width(c); /* aligns the summaries in one column */
    fprintf(out, "  %s %s%*s  %s\n", c->name, c->arguments, pad > 0 ? pad : 0, "", c->summary);
}

static bool has_option(const struct cli_command *c, const char *name)
{
    for (const struct cli_option *o = c->options; o != NULL && o->name != NULL; o++)
        if (strcmp(o->name, name) == 0)
            return true;
    return false;
}

/* Prints the options of the list `o`. `only_for` NULL: all of them. Otherwise `o` is the list of global options, and an
 * option is left out if the command `only_for` does not accept it, or has its own option of the same name. */
static void print_options(FILE *out, const struct cli_option *o, const struct cli_command *only_for)
{
    for (; o != NULL && o->name != NULL; o++) {
        if (only_for != NULL && (has_option(only_for, o->name) || !cli_accepts(only_for, o->name)))
            continue;
        char left[64];
        if (o->letter != 0)
            snprintf(left, sizeof left, "-%c, --%s%s%s", o->letter, o->name,
                     o->argument != NULL ? " " : "", o->argument != NULL ? o->argument : "");
        else
            snprintf(left, sizeof left, "    --%s%s%s", o->name, o->argument != NULL ? " " : "",
                     o->argument != NULL ? o->argument : "");
        fprintf(out, "  %-26s %s\n", left, o->doc);
    }
}

void cli_help_usage(FILE *out, const struct cli_command *c)
{
    fprintf(out, "usage: flotilla %s%s%s%s\n", c->name,
            c->options != NULL && c->options[0].name != NULL ? " [OPTION]..." : "",
            c->arguments[0] != '\0' ? " " : "", c->arguments);
}

void cli_help_command(FILE *out, const struct cli_command *c)
{
    fprintf(out, "flotilla %s: %s\n\n", c->name, c->summary);
    cli_help_usage(out, c);
    if (c->detail != NULL)
        fprintf(out, "\n%s", c->detail);
    if (c->alias != NULL)
        fprintf(out, "\nalias: flotilla %s\n", c->alias);
    fprintf(out, "\noptions:\n");
    print_options(out, c->options, /* only_for */ NULL);
    print_options(out, cli_global_options(), c);
    fprintf(out, "\nexamples:\n");
    for (const char *at = c->examples; *at != '\0';) {
        size_t len = strcspn(at, "\n");
        fprintf(out, "  %.*s\n", (int)len, at);
        at += len + (at[len] == '\n');
    }
}

bool cli_help_noun(FILE *out, const char *noun)
{
    size_t len = strlen(noun);
    const struct cli_command *c;
    bool any = false;
    for (size_t i = 0; (c = cli_command_at(i)) != NULL; i++) {
        if (strncmp(c->name, noun, len) != 0 || c->name[len] != ' ')
            continue;
        if (!any)
            fprintf(out, "usage: flotilla %s COMMAND\n\n", noun);
        any = true;
        print_summary(out, c);
    }
    if (any)
        fprintf(out, "\nsee: flotilla %s COMMAND --help\n", noun);
    return any;
}

void cli_help_all(FILE *out)
{
    const struct cli_command *c;
    fprintf(out, "flotilla: %s\n\nusage: flotilla [OPTION]... COMMAND [ARGUMENT]...\n\n", about);
    for (size_t i = 0; (c = cli_command_at(i)) != NULL; i++)
        print_summary(out, c);
    fprintf(out, "\noptions, before or after the command:\n");
    print_options(out, cli_global_options(), /* only_for */ NULL);
    fprintf(out, "\nexit codes (for start, see flotilla start --help):\n");
    for (size_t i = 0; i < sizeof exit_codes / sizeof exit_codes[0]; i++)
        fprintf(out, "  %3d  %s\n", exit_codes[i].code, exit_codes[i].meaning);
    fprintf(out, "\nsee: flotilla COMMAND --help\n");
}

/* ---- The man page ---- */

/* Prints text for the man page, with escapes: without them a hyphen would become a typographic dash, and a dot or quote
 * at the beginning of a line would begin a macro. */
static void print_roff(FILE *out, const char *text)
{
    for (const char *c = text; *c != '\0'; c++) {
        if ((*c == '.' || *c == '\'') && (c == text || c[-1] == '\n'))
            fputs("\\&", out);
        if (*c == '\\')
            fputs("\\e", out);
        else if (*c == '-')
            fputs("\\-", out);
        else
            fputc(*c, out);
    }
}

static void man_options(FILE *out, const struct cli_option *o)
{
    for (; o != NULL && o->name != NULL; o++) {
        fputs(".TP\n", out);
        if (o->letter != 0)
            fprintf(out, "\\fB\\-%c\\fR, ", o->letter);
        fputs("\\fB\\-\\-", out);
        print_roff(out, o->name);
        fputs("\\fR", out);
        if (o->argument != NULL)
            fprintf(out, " \\fI%s\\fR", o->argument);
        fputc('\n', out);
        print_roff(out, o->doc);
        fputc('\n', out);
    }
}

static void man_command(FILE *out, const struct cli_command *c)
{
    fprintf(out, ".SS %s \\fI", c->name);
    print_roff(out, c->arguments);
    fputs("\\fR\n", out);
    print_roff(out, c->summary);
    fputs(".\n", out);
    if (c->detail != NULL) {
        fputs(".PP\n", out);
        print_roff(out, c->detail);
    }
    man_options(out, c->options);
    fputs(".PP\n.nf\n", out);
    print_roff(out, c->examples);
    fputs(".fi\n", out);
}

void cli_help_man(FILE *out)
{
    const struct cli_command *c;
    fprintf(out, ".TH FLOTILLA 1 \"\" \"flotilla %s\" \"Flotilla\"\n.SH NAME\nflotilla \\- ",
            flotilla_version());
    print_roff(out, about);
    fputs("\n.SH SYNOPSIS\n.B flotilla\n[\\fIOPTION\\fR]... \\fICOMMAND\\fR [\\fIARGUMENT\\fR]...\n"
          ".SH DESCRIPTION\nRuns a node (init, start), and talks to one (all the others).\n"
          ".SH OPTIONS\nThese may stand before or after the command.\n",
          out);
    man_options(out, cli_global_options());
    fputs(".SH COMMANDS\n", out);
    for (size_t i = 0; (c = cli_command_at(i)) != NULL; i++)
        man_command(out, c);
    fputs(".SH EXIT STATUS\n", out);
    for (size_t i = 0; i < sizeof exit_codes / sizeof exit_codes[0]; i++) {
        fprintf(out, ".TP\n%d\n", exit_codes[i].code);
        print_roff(out, exit_codes[i].meaning);
        fputc('\n', out);
    }
    fputs(
        ".SH ENVIRONMENT\n.TP\nFLOTILLA_ENDPOINT\nThe node, or several of one cluster "
        "separated by commas, if \\fB\\-\\-endpoint\\fR is not given.\n.TP\nFLOTILLA_CERTS\nA directory with certificates, if \\fB\\-\\-certs\\fR is not given.\n.TP\n"
        "FLOTILLA_USER\nThe user for password login, if \\fB\\-\\-user\\fR is not given.\n.TP\nFLOTILLA_PASSWORD\nThe password.\n.TP\nFLOTILLA_NODE_NAMES\nWith certificates: servers with other names are refused, as by the option tls.node_names.\n.TP\nXDG_STATE_HOME\nWhere the console keeps its history "
        "(flotilla/history; default: ~/.local/state).\n",
        out);
}

/* ---- Markdown, for docs/command-line.md ---- */

static void markdown_options(FILE *out, const struct cli_option *o)
{
    for (; o != NULL && o->name != NULL; o++) {
        fputs("- `", out);
        if (o->letter != 0)
            fprintf(out, "-%c, ", o->letter);
        fprintf(out, "--%s%s%s`: %s\n", o->name, o->argument != NULL ? " " : "",
                o->argument != NULL ? o->argument : "", o->doc);
    }
}

/* Prints help text as Markdown. Indented lines become a block of code. */
static void markdown_text(FILE *out, const char *text)
{
    bool in_code_block = false;
    for (const char *at = text; *at != '\0';) {
        size_t len = strcspn(at, "\n");
        bool indented = strncmp(at, "  ", 2) == 0;
        if (indented != in_code_block)
            fputs(indented ? "\n```\n" : "```\n\n", out);
        in_code_block = indented;
        fprintf(out, "%.*s\n", (int)(indented ? len - 2 : len), indented ? at + 2 : at);
        at += len + (at[len] == '\n');
    }
    if (in_code_block)
        fputs("```\n", out);
}

void cli_help_markdown(FILE *out)
{
    const struct cli_command *c;
    fputs("## Options of all commands\n\n", out);
    markdown_options(out, cli_global_options());
    fputs("\n## Exit codes\n\n| code | meaning |\n|---|---|\n", out);
    for (size_t i = 0; i < sizeof exit_codes / sizeof exit_codes[0]; i++)
        fprintf(out, "| %d | %s |\n", exit_codes[i].code, exit_codes[i].meaning);
    fputs("\n## Commands\n", out);
    for (size_t i = 0; (c = cli_command_at(i)) != NULL; i++) {
        fprintf(out, "\n### %s\n\n`flotilla %s%s%s`: %s.\n", c->name, c->name,
                c->arguments[0] != '\0' ? " " : "", c->arguments, c->summary);
        if (c->alias != NULL)
            fprintf(out, "Alias: `%s`.\n", c->alias);
        if (c->detail != NULL) {
            fputc('\n', out);
            markdown_text(out, c->detail);
        }
        if (c->options != NULL && c->options[0].name != NULL) {
            fputc('\n', out);
            markdown_options(out, c->options);
        }
    }
}

/* ---- Completion ---- */

/* Prints the first `len` bytes of `word` if it begins with `prefix`. */
static void print_if_prefixed(FILE *out, const char *word, size_t len, const char *prefix)
{
    if (strncmp(word, prefix, strlen(prefix)) == 0)
        fprintf(out, "%.*s\n", (int)len, word);
}

static void complete_options(FILE *out, const struct cli_option *o, const char *prefix)
{
    for (; o != NULL && o->name != NULL; o++) {
        char word[64];
        snprintf(word, sizeof word, "--%s", o->name);
        print_if_prefixed(out, word, strlen(word), prefix);
    }
}

/* Returns true if the word is a global option whose argument is the next word: "-n" and "--endpoint", but not
 * "--endpoint=host:1". */
static bool takes_next_word(const char *word)
{
    for (const struct cli_option *o = cli_global_options(); o->name != NULL; o++)
        if (o->argument != NULL &&
            ((word[1] == o->letter && o->letter != 0 && word[2] == '\0') ||
             (strncmp(word, "--", 2) == 0 && strcmp(word + 2, o->name) == 0)))
            return true;
    return false;
}

/* Returns the command that `words` name, and ignores options. NULL: there is none. If the name of the command is
 * incomplete, `*noun` is its first word, such as "kv". */
static const struct cli_command *find_command_in(int count, char **words, const char **noun)
{
    const struct cli_command *c;
    char first[64] = "", name_so_far[130];
    for (int i = 0; i < count; i++) {
        if (words[i][0] == '-') {
            i += takes_next_word(words[i]);
            continue;
        }
        snprintf(name_so_far, sizeof name_so_far, "%.63s%s%.63s", first,
                 first[0] != '\0' ? " " : "", words[i]);
        for (size_t k = 0; (c = cli_command_at(k)) != NULL; k++)
            if (strcmp(c->name, name_so_far) == 0)
                return c;
        if (first[0] != '\0')
            return NULL;
        snprintf(first, sizeof first, "%s", words[i]);
        *noun = words[i];
    }
    return NULL;
}

/* Returns true if no command before number `i` has the same first word, such as "kv". `name`: the name of command `i`;
 * `len`: the length of its first word. */
static bool is_first_of_group(size_t i, const char *name, size_t len)
{
    for (size_t k = 0; k < i; k++) {
        const char *other = cli_command_at(k)->name;
        if (strcspn(other, " ") == len && strncmp(other, name, len) == 0)
            return false;
    }
    return true;
}

void cli_help_complete(FILE *out, int count, char **words)
{
    if (count == 0)
        return;
    const char *prefix = words[count - 1], *noun = NULL;
    const struct cli_command *c = find_command_in(count - 1, words, &noun);
    if (prefix[0] == '-') {
        complete_options(out, c != NULL ? c->options : NULL, prefix);
        complete_options(out, cli_global_options(), prefix);
        return;
    }
    const char *previous_word = count > 1 ? words[count - 2] : "";
    if (strcmp(previous_word, "-o") == 0 || strcmp(previous_word, "--output") == 0) {
        static const char *const formats[] = { "table", "json", "lua", "raw" };
        for (int i = 0; i < 4; i++)
            print_if_prefixed(out, formats[i], strlen(formats[i]), prefix);
        return;
    }
    /* completes the first or the second word of a command's name */
    const struct cli_command *each;
    for (size_t i = 0; c == NULL && (each = cli_command_at(i)) != NULL; i++) {
        const char *name = each->name;
        size_t len = strcspn(name, " ");
        if (noun == NULL && is_first_of_group(i, name, len))
            print_if_prefixed(out, name, len, prefix);
        else if (noun != NULL && len == strlen(noun) && strncmp(name, noun, len) == 0 &&
                 name[len] == ' ')
            print_if_prefixed(out, name + len + 1, strlen(name + len + 1), prefix);
    }
}

/* ---- flotilla help ---- */

static int run_help(struct cli *cli, int argc, char **argv)
{
    if (cli_given(cli, "man") != NULL) {
        cli_help_man(cli->out);
        return CLI_OK;
    }
    if (cli_given(cli, "markdown") != NULL) {
        cli_help_markdown(cli->out);
        return CLI_OK;
    }
    if (cli_given(cli, "complete") != NULL) {
        cli_help_complete(cli->out, argc, argv);
        return CLI_OK;
    }
    if (argc == 0) {
        cli_help_all(cli->out);
        return CLI_OK;
    }
    char name[64];
    snprintf(name, sizeof name, "%s%s%s", argv[0], argc > 1 ? " " : "", argc > 1 ? argv[1] : "");
    const struct cli_command *c = cli_command_find(name);
    if (c != NULL) {
        cli_help_command(cli->out, c);
        return CLI_OK;
    }
    if (argc == 1 && cli_help_noun(cli->out, argv[0]))
        return CLI_OK;
    return cli_usage(cli, "there is no command \"%s\"", name);
}

static const struct cli_option help_options[] = {
    { "man", 0, NULL, "print the man page" },
    { "markdown", 0, NULL, "print the reference of all commands in Markdown" },
    { "complete", 0, NULL, "print what may complete the last word (after --); for the shell" },
    { 0 },
};

const struct cli_command cli_help_commands[] = {
    { .name = "help",
      .arguments = "[COMMAND]",
      .summary = "show what a command does, with examples",
      .examples = "flotilla help\nflotilla help kv put\nflotilla help --man | man -l -\n",
      .options = help_options,
      .most = -1,
      .run = run_help },
    { 0 },
};
