/* Changes (backup/change.h). The first two bytes are the stamps of a span. What backup_changes_latest() finds in the
 * rest is compared with a search that tries all pairs. */
#include "backup/change.h"

#include "fuzz.h"

static bool is_same_key(const struct backup_row *a, const struct backup_row *b)
{
    return a->ns == b->ns && backup_row_is_raw(a) == backup_row_is_raw(b) &&
           bytes_equal(a->key, b->key);
}

static bool counts(const struct backup_change *change, uint64_t from, uint64_t to)
{
    return change->stamp > from && change->stamp <= to && !backup_is_setting(&change->row);
}

/* Finds the last change of the key of `row`. */
static bool find_last(struct bytes in, const struct backup_row *row, uint64_t from, uint64_t to,
                      struct backup_change *ret)
{
    bool is_found = false;
    for (struct backup_change change; backup_change_take(&in, &change);)
        if (counts(&change, from, to) && is_same_key(&change.row, row)) {
            *ret = change;
            is_found = true;
        }
    return is_found;
}

static bool is_before(const struct backup_row *a, const struct backup_row *b)
{
    if (a->ns != b->ns)
        return a->ns < b->ns;
    if (backup_row_is_raw(a) != backup_row_is_raw(b))
        return backup_row_is_raw(a);
    return bytes_compare(a->key, b->key) < 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2 || size > 8192)
        return 0;
    uint64_t from = data[0], to = data[1];
    struct bytes all = fuzz_copy(bytes_from(data + 2, size - 2)), in = all;
    struct backup_keys seen = { 0 };
    struct buf latest = { 0 }, again = { 0 };
    struct backup_change change, last, before = { 0 };
    bool is_valid = backup_changes_latest(&seen, all, from, to, &latest);
    while (backup_change_take(&in, &change))
        if (counts(&change, from, to))
            FUZZ_CHECK(backup_keys_has(&seen, &change.row) &&
                       find_last(buf_bytes(&latest), &change.row, from, to, &last));
    FUZZ_CHECK(is_valid == (in.len == 0));
    for (in = buf_bytes(&latest); backup_change_take(&in, &change); before = change) {
        FUZZ_CHECK(is_before(&before.row, &change.row));
        FUZZ_CHECK(find_last(all, &change.row, from, to, &last) && last.stamp == change.stamp &&
                   last.row.kind == change.row.kind && last.row.version == change.row.version &&
                   bytes_equal(last.row.value, change.row.value));
    }
    FUZZ_CHECK(in.len == 0);
    FUZZ_CHECK(backup_changes_latest(&seen, all, from, to, &again) == is_valid && again.len == 0);
    backup_keys_free(&seen);
    buf_free(&latest);
    free((void *)(uintptr_t)all.data);
    return 0;
}
