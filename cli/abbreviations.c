/* Reads the lines of released_options.txt. The options after a number were added by that release:
 *
 *   flotilla start: config accept-panic 6 accept-loss */
#include "abbreviations.h"

#include <ctype.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/embed.h"

extern const struct embedded_file released_options[];

enum { HEAD_BYTES_MAX = 128 };

/* Returns the number of the release that added an option to a command ("": the global options); 0 if the command has
 * always had it, and INT_MAX if it is not released yet. */
static long release_of(const char *command, const char *option)
{
    char head[HEAD_BYTES_MAX];
    snprintf(head, sizeof head, "\nflotilla%s%s:", command[0] != '\0' ? " " : "", command);
    const char *at = strstr(released_options[0].begin, head);
    long release = 0;
    if (at == NULL) /* a new command, or a user's verb */
        return 0;
    for (at += strlen(head); *at == ' ';) {
        size_t len = strcspn(++at, " \n");
        if (len == strlen(option) && memcmp(at, option, len) == 0)
            return release;
        if (isdigit((unsigned char)*at))
            release = strtol(at, NULL, 10);
        at += len;
    }
    return INT_MAX;
}

const struct cli_option *abbreviations_find(const struct cli_command *command, const char *name)
{
    const struct cli_command program = { .name = "", .options = cli_global_options() };
    const struct cli_command *owners[] = { command, &program };
    const struct cli_option *oldest = NULL;
    long first = LONG_MAX;
    for (size_t i = command == NULL; i < 2; i++)
        for (const struct cli_option *o = owners[i]->options; o != NULL && o->name != NULL; o++) {
            if (strcmp(o->name, name) == 0)
                return o;
            if (strncmp(o->name, name, strlen(name)) != 0)
                continue;
            long release = release_of(owners[i]->name, o->name);
            if (release <= first) {
                oldest = release < first ? o : NULL;
                first = release;
            }
        }
    return oldest;
}
