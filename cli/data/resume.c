#include "resume.h"

#include <inttypes.h>
#include <string.h>

#include "load_options.h"
#include "text.h"

/* Prints a word of a command line, quoted for the shell if necessary. */
static void print_word(FILE *out, const char *word)
{
    if (word[0] != '\0' && word[strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                             "0123456789-_./:,@%+=[]")] == '\0') {
        fprintf(out, " %s", word);
        return;
    }
    fputs(" '", out);
    for (size_t n; *word != '\0'; word += n) {
        n = strcspn(word, "'");
        text_print(out, bytes_from(word, n));
        if (word[n] == '\'') {
            fputs("'\\''", out);
            n++;
        }
    }
    fputc('\'', out);
}

/* Prints an option of this command as it was given, if it was. */
static void print_option(struct cli *cli, const struct cli_option *option)
{
    const char *argument = cli_given(cli, option->name);
    if (argument == NULL)
        return;
    fprintf(cli->err, " --%s", option->name);
    if (option->argument != NULL)
        print_word(cli->err, argument);
}

void resume_print(struct cli *cli, uint64_t skip, bool bypasses_indexes, const char *file)
{
    fputs("flotilla", cli->err);
    /* Print -e whenever the user has set the endpoint, even to the default address. Without -e, the resumed load might
     * get another cluster from $FLOTILLA_ENDPOINT. */
    if (strcmp(cli->endpoint_from, "the default") != 0) {
        fputs(" -e", cli->err);
        print_word(cli->err, cli->endpoint);
    }
    if (cli->certs != NULL) {
        fputs(" --certs", cli->err);
        print_word(cli->err, cli->certs);
    }
    if (cli->user != NULL) {
        fputs(" --user", cli->err);
        print_word(cli->err, cli->user);
    }
    if (cli->password_file != NULL) {
        fputs(" --password-file", cli->err);
        print_word(cli->err, cli->password_file);
    }
    if (strcmp(cli->namespace_name, "default") != 0) {
        fputs(" -n", cli->err);
        print_word(cli->err, cli->namespace_name);
    }
    fprintf(cli->err, " kv load --skip %" PRIu64 "%s", skip,
            bypasses_indexes ? " --bypass-indexes" : "");
    for (const struct cli_option *option = load_options; option->name != NULL; option++)
        if (strcmp(option->name, "skip") != 0)
            print_option(cli, option);
    print_word(cli->err, file);
    fputc('\n', cli->err);
}
