#include "sealed.h"

#include <assert.h>
#include <inttypes.h>
#include <sodium.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/must.h"
#include "base/u64.h"

enum {
    CHUNK_BYTES = 256 << 10,
    TAG_BYTES = crypto_aead_chacha20poly1305_ietf_ABYTES,
    NONCE_BYTES = crypto_aead_chacha20poly1305_ietf_NPUBBYTES,
    BOX_BYTES = crypto_box_SEALBYTES + SEALED_KEY_BYTES,
    ATTEMPTS = 3, /* of a download that brings nothing */
};

struct sealed {
    struct digest_state digest;
    struct value description;
    struct transfer file;
    uint64_t file_bytes, bytes;
    uint64_t offset, opened_at; /* in the sealed stream: now, and when `file` was opened */
    uint64_t chunks;            /* encrypted or decrypted so far */
    unsigned restarts;
    bool has_opened_box;
    size_t len, taken; /* plain bytes in `chunk`; those that a reader has returned */
    uint8_t key[SEALED_KEY_BYTES], chunk[CHUNK_BYTES + TAG_BYTES];
};

static struct bytes described(const struct sealed *s, const char *name)
{
    return value_get_bytes(&s->description, name, BYTES(""));
}

void sealed_recipient(struct bytes secret, uint8_t ret[SEALED_KEY_BYTES])
{
    assert(secret.len == SEALED_KEY_BYTES);
    crypto_scalarmult_base(ret, secret.data);
}

struct sealed *sealed_new(const struct value *description, struct program_host *host,
                          const volatile sig_atomic_t *interrupted)
{
    struct sealed *s = must_have(aligned_alloc(alignof(struct sealed), sizeof *s));
    memset(s, 0, sizeof *s);
    value_put_copy(&s->description, description);
    s->file.host = host;
    s->file.interrupted = interrupted;
    s->file_bytes = value_get_u64(description, "file_bytes", 0);
    s->bytes = value_get_u64(description, "bytes", 0);
    assert(s->file_bytes > 0);
    sealed_rewind(s);
    return s;
}

void sealed_free(struct sealed *s)
{
    if (s == NULL)
        return;
    transfer_abort(&s->file);
    value_put_nil(&s->description);
    sodium_memzero(s->key, sizeof s->key);
    free(s);
}

void sealed_rewind(struct sealed *s)
{
    transfer_abort(&s->file);
    s->restarts += described(s, "recipient").len > 0 && s->offset >= s->file_bytes;
    s->offset = s->chunks = s->len = s->taken = 0;
    s->has_opened_box = false;
    digest_begin(&s->digest);
    randombytes_buf(s->key, sizeof s->key);
}

void sealed_pause(struct sealed *s)
{
    transfer_abort(&s->file);
}

/* Opens the file of s->offset, unless it is open. */
static err_t open_file(struct sealed *s, bool writes, struct err *e)
{
    if (s->file.path != NULL)
        return ERR_OK;
    struct bytes stem = described(s, "path");
    const uint8_t *dot = memrchr(stem.data, '.', stem.len);
    assert(dot != NULL);
    int name_len = (int)(dot - stem.data);
    char *path = must_format("%.*s%.0u%.*s.%" PRIu64, name_len, (const char *)stem.data,
                             s->restarts /* 0 prints nothing */, (int)stem.len - name_len,
                             (const char *)dot, s->offset / s->file_bytes);
    err_t rc = writes ? transfer_create(&s->file, path, e)
                      : transfer_open(&s->file, path, s->offset % s->file_bytes, e);
    s->opened_at = s->offset;
    free(path);
    return rc;
}

static uint64_t rest_of_file(const struct sealed *s)
{
    return s->file_bytes - s->offset % s->file_bytes;
}

static void put_digest(struct value *to, struct digest_state *state)
{
    struct digest digest = digest_end(state);
    value_put_bytes(to, bytes_from(digest.bytes, sizeof digest.bytes));
    digest_begin(state);
}

/* ---- Writing ---- */

static err_t write_chunk(struct sealed *s, struct err *e)
{
    uint8_t nonce[NONCE_BYTES] = { 0 };
    struct bytes rest = bytes_from(s->chunk, s->len + TAG_BYTES), part;
    err_t rc = ERR_OK;
    store_u64(nonce, s->chunks++);
    crypto_aead_chacha20poly1305_ietf_encrypt(s->chunk, NULL, s->chunk, s->len, NULL, 0, NULL,
                                              nonce, s->key);
    digest_add(&s->digest, rest);
    s->len = 0;
    while (rc == ERR_OK && rest.len > 0 &&
           take_bytes(&rest, u64_min(rest.len, rest_of_file(s)), &part)) {
        rc = open_file(s, /* writes */ true, e);
        if (rc == ERR_OK)
            rc = transfer_write(&s->file, part, e);
        s->offset += part.len;
        if (rc == ERR_OK && s->offset % s->file_bytes == 0)
            rc = transfer_finish(&s->file, e);
    }
    return rc;
}

err_t sealed_write(struct sealed *s, struct bytes bytes, struct err *e)
{
    struct bytes part;
    while (bytes.len > 0 && take_bytes(&bytes, u64_min(bytes.len, CHUNK_BYTES - s->len), &part)) {
        memcpy(s->chunk + s->len, part.data, part.len);
        s->len += part.len;
        if (s->len == CHUNK_BYTES && write_chunk(s, e) != ERR_OK)
            return e->code;
    }
    return ERR_OK;
}

err_t sealed_finish(struct sealed *s, struct value *ret, struct err *e)
{
    uint8_t box[BOX_BYTES];
    struct bytes recipient = described(s, "recipient");
    if (recipient.len != SEALED_KEY_BYTES ||
        crypto_box_seal(box, s->key, sizeof s->key, recipient.data) != 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the public key is not valid");
    if ((s->len > 0 && write_chunk(s, e) != ERR_OK) || transfer_finish(&s->file, e) != ERR_OK)
        return e->code;
    value_put_map(ret);
    value_set_number(ret, "restarts", s->restarts);
    value_set_number(ret, "bytes", (double)s->offset);
    value_set_number(ret, "file_bytes", (double)s->file_bytes);
    put_digest(value_set(ret, "digest"), &s->digest);
    value_put_bytes(value_set(ret, "key"), bytes_from(box, sizeof box));
    return ERR_OK;
}

/* ---- Reading ---- */

/* Reads the next `len` bytes into s->chunk. A download that breaks off is continued, as long as it advances. If it
 * does not, nothing is known about the file. */
static err_t fetch(struct sealed *s, size_t len, struct err *e)
{
    for (size_t have = 0, got = 0, failures = 0; have < len; have += got) {
        if (open_file(s, /* writes */ false, e) != ERR_OK ||
            transfer_read(&s->file, s->chunk + have, u64_min(len - have, rest_of_file(s)), &got,
                          e) != ERR_OK)
            return e->code;
        s->offset += got;
        failures = s->offset == s->opened_at ? failures + 1 : 0;
        if (failures == ATTEMPTS)
            return transfer_finish(&s->file, e) != ERR_OK
                       ? e->code
                       : err_set(e, ERR_UNAVAILABLE,
                                 "the storage returns too little of file %" PRIu64
                                 ": it refuses the request, or the file is gone or short",
                                 s->offset / s->file_bytes);
        if (got == 0 || s->offset % s->file_bytes == 0 || s->offset == s->bytes)
            transfer_abort(&s->file);
    }
    return ERR_OK;
}

static bool open_box(struct sealed *s)
{
    uint8_t recipient[SEALED_KEY_BYTES];
    struct bytes box = described(s, "key"), secret = described(s, "secret");
    sealed_recipient(secret, recipient);
    return box.len == BOX_BYTES &&
           crypto_box_seal_open(s->key, box.data, box.len, recipient, secret.data) == 0;
}

static err_t read_chunk(struct sealed *s, struct err *e)
{
    uint8_t nonce[NONCE_BYTES] = { 0 };
    size_t len = u64_min(sizeof s->chunk, s->bytes - s->offset);
    s->has_opened_box = s->has_opened_box || open_box(s);
    if (!s->has_opened_box)
        return err_set(e, ERR_PERMISSION_DENIED, "it is encrypted for another key");
    if (fetch(s, len, e) != ERR_OK)
        return e->code;
    store_u64(nonce, s->chunks++);
    if (crypto_aead_chacha20poly1305_ietf_decrypt(s->chunk, NULL, NULL, s->chunk, len, NULL, 0,
                                                  nonce, s->key) != 0)
        return err_set(
            e, ERR_CORRUPTION,
            "its files were changed: flotilla backup verify finds the backups that are whole");
    s->len = len - TAG_BYTES;
    s->taken = 0;
    return ERR_OK;
}

err_t sealed_read(struct sealed *s, void *to, size_t len, size_t *got, struct err *e)
{
    if (s->taken == s->len && s->offset < s->bytes && read_chunk(s, e) != ERR_OK)
        return e->code;
    *got = u64_min(len, s->len - s->taken);
    memcpy(to, s->chunk + s->taken, *got);
    s->taken += *got;
    return ERR_OK;
}

uint64_t sealed_size(const struct sealed *s)
{
    uint64_t rest = s->bytes % sizeof s->chunk;
    return s->bytes / sizeof s->chunk * CHUNK_BYTES + (rest > TAG_BYTES ? rest - TAG_BYTES : 0);
}

err_t sealed_seek(struct sealed *s, uint64_t offset, struct err *e)
{
    assert(offset <= sealed_size(s));
    uint64_t chunk =
        (offset - (offset > 0)) / CHUNK_BYTES; /* the end of the stream has no next one */
    if (chunk + 1 != s->chunks) {
        if (chunk != s->chunks)
            transfer_abort(&s->file);
        s->chunks = chunk;
        s->offset = chunk * sizeof s->chunk;
        if (read_chunk(s, e) != ERR_OK)
            return e->code;
    }
    s->taken = offset - chunk * CHUNK_BYTES;
    return ERR_OK;
}

err_t sealed_digest(struct sealed *s, struct progress *progress, struct value *ret, struct err *e)
{
    uint64_t from = value_get_u64(&s->description, "from", 0);
    uint64_t part_bytes = value_get_u64(&s->description, "part_bytes", 0);
    struct digest_state part = s->digest;
    value_put_map(ret);
    struct value *parts = value_set(ret, "parts");
    value_put_list(parts);
    for (s->offset = from; s->offset < s->bytes;) {
        size_t len = u64_min(sizeof s->chunk, s->bytes - s->offset);
        if (part_bytes != 0)
            len = u64_min(len, part_bytes - s->offset % part_bytes);
        if (fetch(s, len, e) != ERR_OK)
            return e->code;
        digest_add(&s->digest, bytes_from(s->chunk, len));
        if (part_bytes != 0)
            digest_add(&part, bytes_from(s->chunk, len));
        if (part_bytes != 0 && (s->offset % part_bytes == 0 || s->offset == s->bytes))
            put_digest(value_add(parts), &part);
        progress_update(progress, s->offset, /* rows */ 0);
    }
    put_digest(value_set(ret, "digest"), &s->digest);
    return ERR_OK;
}
