/* Keeps unapplied entries during a start (unapplied.h has the picture).
 *
 *   record   index of the first entry u64, length u32, entries as in an APPEND record (wal_format.h) */
#include "unapplied.h"

#include <stdlib.h>

#include "base/codec.h"
#include "storage/log.h"
#include "wal/wal_format.h"

enum { RECORD_HEADER = 12 };

void unapplied_init(struct unapplied *unapplied, uint64_t seed, size_t max)
{
    *unapplied = (struct unapplied){ .max = max };
    map_init(&unapplied->regions, seed);
}

void unapplied_free(struct unapplied *unapplied)
{
    map_for_each(entry, &unapplied->regions) {
        buf_free(entry->value);
        free(entry->value);
    }
    map_free(&unapplied->regions);
    unapplied->bytes = 0;
}

void unapplied_drop(struct unapplied *unapplied, uint64_t region)
{
    struct buf *records = map_remove_u64(&unapplied->regions, region);
    if (records == NULL)
        return;
    unapplied->bytes -= records->len;
    buf_free(records);
    free(records);
}

static struct buf *find_or_add_records(struct unapplied *unapplied, uint64_t region)
{
    struct buf *records = map_get_u64(&unapplied->regions, region);
    if (records == NULL && (records = calloc(1, sizeof *records)) != NULL &&
        map_put_u64(&unapplied->regions, region, records, NULL) != ERR_OK) {
        free(records);
        return NULL;
    }
    return records;
}

/* If there is no room for the new entries, the region's earlier ones are dropped too, because the new ones may have
 * replaced them. */
void unapplied_add(struct unapplied *unapplied, uint64_t region, raft_index first,
                   struct bytes entries)
{
    size_t len = RECORD_HEADER + entries.len;
    struct buf *records =
        len <= unapplied->max - unapplied->bytes ? find_or_add_records(unapplied, region) : NULL;
    uint8_t *at = records != NULL ? buf_reserve(records, len) : NULL;
    if (at == NULL) {
        unapplied_drop(unapplied, region);
        return;
    }
    put_u64(&at, first);
    put_u32(&at, (uint32_t)entries.len);
    put_bytes(&at, entries);
    records->len += len;
    unapplied->bytes += len;
}

struct bytes unapplied_of(const struct unapplied *unapplied, uint64_t region)
{
    const struct buf *records = map_get_u64(&unapplied->regions, region);
    return records != NULL ? buf_bytes(records) : (struct bytes){ 0 };
}

bool storage_unapplied_next(struct storage_unapplied *records, struct raft_ent *ret)
{
    uint32_t len;
    while (records->entries.len == 0)
        if (!take_u64(&records->rest, &records->next) || !take_u32(&records->rest, &len) ||
            !take_bytes(&records->rest, len, &records->entries))
            return false;
    if (!wal_format_take_entry(&records->entries, ret))
        return false;
    ret->index = records->next++;
    return true;
}
