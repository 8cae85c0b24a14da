/* Reads and writes the file IDENT (ident.h has its format). */
#include "ident.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "base/hex.h"

enum { IDENT_MAX = 512 };

/* Writes the text of the file to `out`, which has IDENT_MAX bytes. Returns its length. */
static size_t print_ident(const struct storage_ident *ident, unsigned format, char *out)
{
    char cluster[2 * STORAGE_CLUSTER_ID + 1];
    hex_print(bytes_from(ident->cluster_id, STORAGE_CLUSTER_ID), cluster);
    int n = snprintf(out, IDENT_MAX,
                     "flotilla store\nformat %u\nmin_reader %u\ncluster %s\nstore %" PRIu64
                     "\nincarnation %016" PRIx64 "\n",
                     format, (unsigned)ident->min_version, cluster, ident->store_id,
                     ident->incarnation);
    n += snprintf(out + n, (size_t)(IDENT_MAX - n), "crc32c %08x\n",
                  crc32c(0, bytes_from(out, (size_t)n)));
    return (size_t)n;
}

err_t ident_write(struct env *env, const char *path, const struct storage_ident *ident,
                  struct err *e)
{
    char text[IDENT_MAX];
    size_t n = print_ident(ident, IDENT_FORMAT, text);
    return env_write_file(env, path, bytes_from(text, n), e);
}

err_t ident_read(struct env *env, const char *path, struct storage_ident *ret, struct err *e)
{
    struct buf file = { 0 };
    err_t rc = env_read_file(env, path, IDENT_MAX, &file, e);
    if (rc != ERR_OK && rc != ERR_TOO_LARGE)
        return rc;
    char text[IDENT_MAX + 1] = "", reprinted[IDENT_MAX], cluster[2 * STORAGE_CLUSTER_ID + 1];
    /* a file that is too large is damaged: `text` stays empty, so sscanf() finds no values */
    if (rc == ERR_OK && file.len > 0)
        memcpy(text, file.data, file.len);
    struct storage_ident ident = { 0 };
    unsigned format = 0, min_reader = 0;
    int fields_found =
        sscanf(text,
               "flotilla store\nformat %u\nmin_reader %u\ncluster %32[0-9a-f]\nstore %" SCNu64
               "\nincarnation %" SCNx64 "\n",
               &format, &min_reader, cluster, &ident.store_id, &ident.incarnation);
    bool is_valid = fields_found == 5 && strlen(cluster) == 2 * STORAGE_CLUSTER_ID;
    for (int i = 0; is_valid && i < STORAGE_CLUSTER_ID; i++)
        is_valid = sscanf(cluster + 2 * i, "%2hhx", &ident.cluster_id[i]) == 1;
    ident.min_version = min_reader;
    /* a file that needs a newer program may have lines that print_ident() does not write, so it is not compared */
    if (is_valid && min_reader <= STORAGE_VERSION) {
        size_t n = print_ident(&ident, format, reprinted);
        is_valid = bytes_equal(bytes_from(reprinted, n), buf_bytes(&file));
    }
    buf_free(&file);
    if (!is_valid)
        return err_set(e, ERR_CORRUPTION, "\"%s\" is damaged: invalid format", path);
    if (min_reader > STORAGE_VERSION)
        return err_set(
            e, ERR_UPGRADE_REQUIRED,
            "\"%s\" needs storage version %u, this program supports %u: start a newer flotilla",
            path, min_reader, (unsigned)STORAGE_VERSION);
    *ret = ident;
    return ERR_OK;
}
