/* Makes and reads the keys of authors, and signs assertions with them. */
#pragma once

#include "base/buf.h"
#include "base/sign.h"
#include "cli.h"

/* Writes a new key to a file, which must not exist yet, and prints its public key. Returns the exit
 * code. */
int author_make_key(struct cli *cli, const char *path);
/* Reads a key file. False: an error was printed, and `*code` is the exit code. The caller erases `ret` with
 * sign_key_wipe(). */
bool author_read_key(struct cli *cli, const char *path, struct sign_key *ret, int *code);
/* Signs a statement and appends the encoded assertion to `record`. The statement comes from `argv` (SUBJECT PREDICATE
 * OBJECT) and from the options --key, --payload, --supersedes and --valid-from. False: an error was printed, and
 * `*code` is the exit code. */
bool author_sign(struct cli *cli, char **argv, struct buf *record, int *code);
/* Connects, and sets cli->ns to the id of the namespace that --namespace names, or of "assertions" if the option is not
 * given. Returns CLI_OK, or prints an error and returns the exit code. */
int cli_assertion_namespace(struct cli *cli);
/* Reads a file of at most `max` bytes into `ret`, which must be empty. The path "-" is standard input. False: an error
 * was printed, and `*code` is the exit code. */
bool cli_read_input(struct cli *cli, const char *path, size_t max, struct buf *ret, int *code);
