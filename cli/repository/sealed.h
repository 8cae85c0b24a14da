/* An encrypted stream in a repository.
 *
 *   plain    | 256 KiB     | 256 KiB     | rest     |
 *   sealed   | chunk 0 tag | chunk 1 tag | ... tag  |    ChaCha20-Poly1305; the nonce is the number of the chunk
 *   files    | PATH.0           | PATH.1            |    of `file_bytes` each
 *
 * The files have no header. A description has the rest: `path`, `file_bytes`, `bytes` and `digest` of the sealed
 * stream, and its random `key` in a sealed box. That is signed, so a reader returns only bytes that the writer wrote.
 * ERR_CORRUPTION: bytes that were read whole are wrong. After any error a stream can only be rewound or freed. */
#pragma once

#include "progress.h"
#include "transfer.h"

enum { SEALED_KEY_BYTES = 32 };

/* Computes the public key for a secret of SEALED_KEY_BYTES. */
void sealed_recipient(struct bytes secret, uint8_t ret[SEALED_KEY_BYTES]);

struct sealed;
/* Copies the description. To be written it needs `path`, `file_bytes` and `recipient`; to be read, also `secret`. */
struct sealed *sealed_new(const struct value *description, struct program_host *host,
                          const volatile sig_atomic_t *interrupted);
void sealed_free(struct sealed *s); /* NULL is allowed */
/* Begins again at the first byte. A writer gets a new key. It overwrites no file: if it has finished one, the number of
 * such `restarts` now stands before the last dot of its path. */
void sealed_rewind(struct sealed *s);

MUST_USE err_t sealed_write(struct sealed *s, struct bytes bytes, struct err *e);
/* Makes the files durable, and sets `ret` to the description, with `restarts` and without `path`. */
MUST_USE err_t sealed_finish(struct sealed *s, struct value *ret, struct err *e);

/* Reads up to `len` bytes. `*got` 0: the stream has ended. */
MUST_USE err_t sealed_read(struct sealed *s, void *to, size_t len, size_t *got, struct err *e);
/* Sets the offset of the next sealed_read(), which is at most sealed_size(). Both count plain bytes. */
MUST_USE err_t sealed_seek(struct sealed *s, uint64_t offset, struct err *e);
uint64_t sealed_size(const struct sealed *s);
/* Closes the file that is being read, and so ends its rclone. The next read continues. */
void sealed_pause(struct sealed *s);
/* Reads the files from the offset `from` of the description up to `bytes`, which needs no `secret`. `ret` gets their
 * `digest`, and with `part_bytes` the list `parts`: a digest for each so many bytes. */
MUST_USE err_t sealed_digest(struct sealed *s, struct progress *progress, struct value *ret,
                             struct err *e);
