/* The journal is a ring of encoded deltas. Their versions are contiguous, so a delta's version determines its slot. */
#include "catalog/journal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/must.h"
#include "catalog/error.h"
#include "catalog/hash.h"

struct entry {
    struct catalog_identity identity; /* of the catalog after the delta */
    struct buf bytes;                 /* the encoded delta */
};

struct catalog_journal {
    struct catalog_journal_config config;
    /* `floor` identifies the version before the oldest delta, `head` the newest version */
    struct catalog_identity floor, head;
    struct entry *ring;  /* config.deltas_max entries */
    size_t first;        /* index of the oldest delta */
    size_t count, bytes; /* number of deltas, and their total size */
};

struct catalog_journal *catalog_journal_new(const struct catalog_journal_config *config)
{
    assert(config->deltas_max > 0);
    struct catalog_journal *j = must_calloc(1, sizeof *j);
    j->ring = must_calloc(config->deltas_max, sizeof *j->ring);
    j->config = *config;
    return j;
}

/* Returns the entry at `offset`; 0 is the oldest delta. */
static struct entry *entry_at(const struct catalog_journal *j, size_t offset)
{
    return &j->ring[(j->first + offset) % j->config.deltas_max];
}

/* Drops the oldest delta, so the floor is one version higher. */
static void drop_oldest(struct catalog_journal *j)
{
    struct entry *oldest = entry_at(j, 0);
    j->floor = oldest->identity;
    j->first = (j->first + 1) % j->config.deltas_max;
    j->count--;
    j->bytes -= oldest->bytes.len;
    buf_free(&oldest->bytes);
}

void catalog_journal_reset(struct catalog_journal *j, const struct catalog_identity *head)
{
    /* a copy, because `head` may point into the journal */
    struct catalog_identity new_head = *head;
    while (j->count > 0)
        drop_oldest(j);
    j->floor = j->head = new_head;
}

void catalog_journal_free(struct catalog_journal *j)
{
    if (j == NULL)
        return;
    catalog_journal_reset(j, &j->head); /* frees the deltas */
    free(j->ring);
    free(j);
}

/* Checks that a delta with this identity follows the newest version of the journal. */
static err_t check_next(const struct catalog_journal *j, const struct catalog_identity *identity,
                        struct err *e)
{
    err_t rc = catalog_identity_check(&j->head, identity, e);
    if (rc == ERR_OK && identity->version - 1 != j->head.version)
        rc = catalog_error(e, ERR_CATALOG_INTEGRITY,
                           "gap in the journal: version %" PRIu64 " cannot follow version %" PRIu64,
                           identity->version, j->head.version);
    return rc;
}

err_t catalog_journal_add(struct catalog_journal *j, const struct catalog_delta *delta,
                          struct err *e)
{
    err_t rc = check_next(j, &delta->identity, e);
    if (rc != ERR_OK)
        return rc;
    struct buf bytes = { 0 };
    rc = catalog_delta_encode(delta, &bytes, e);
    if (rc != ERR_OK) {
        buf_free(&bytes);
        return rc;
    }
    if (j->count == j->config.deltas_max)
        drop_oldest(j);
    *entry_at(j, j->count++) = (struct entry){ .identity = delta->identity, .bytes = bytes };
    j->head = delta->identity;
    j->bytes += bytes.len;
    while (j->bytes > j->config.bytes_max)
        drop_oldest(j);
    return ERR_OK;
}

/* Returns the identity of `version`, which must be between the floor and the head, inclusive. */
static const struct catalog_identity *identity_of(const struct catalog_journal *j, uint64_t version)
{
    assert(version >= j->floor.version && version <= j->head.version);
    uint64_t offset = version - j->floor.version;
    return offset == 0 ? &j->floor : &entry_at(j, offset - 1)->identity;
}

err_t catalog_journal_resume(const struct catalog_journal *j, const struct catalog_identity *cursor,
                             enum catalog_resume *ret, struct err *e)
{
    err_t rc = catalog_identity_check(&j->head, cursor, e);
    if (rc != ERR_OK)
        return rc;
    if (cursor->version > j->head.version)
        return catalog_error(e, ERR_CATALOG_CURSOR_AHEAD,
                             "it is at version %" PRIu64 ", the reader at %" PRIu64,
                             j->head.version, cursor->version);
    if (cursor->version == j->head.version) {
        *ret = CATALOG_RESUME_NOTHING;
        return ERR_OK;
    }
    if (cursor->version < j->floor.version) {
        *ret = CATALOG_RESUME_SNAPSHOT;
        return ERR_OK;
    }
    rc = catalog_identity_check(identity_of(j, cursor->version), cursor, e);
    if (rc == ERR_OK)
        *ret = CATALOG_RESUME_DELTAS;
    return rc;
}

struct bytes catalog_journal_after(const struct catalog_journal *j, uint64_t version)
{
    if (version < j->floor.version || version >= j->head.version)
        return (struct bytes){ 0 };
    return buf_bytes(&entry_at(j, version - j->floor.version)->bytes);
}

void catalog_journal_stats(const struct catalog_journal *j, struct catalog_journal_stats *ret)
{
    *ret = (struct catalog_journal_stats){
        .floor = j->floor.version, .head = j->head.version, .deltas = j->count, .bytes = j->bytes
    };
}
