#include "seen.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/map.h"
#include "base/must.h"

enum { KEYS_IN_MEMORY = 1 << 20, SLOTS_FIRST = 64 };

struct entry {
    uint64_t key;
    uint32_t key_too, value; /* with 96 bits, no two keys of a file have the same hash */
    uint64_t number;         /* 0: the slot is free */
};

/* The entries of a run that have not been read back yet, as places in the file. */
struct run {
    uint64_t at, end;
};

struct import_seen {
    struct entry *table; /* open addressing; at most half full */
    size_t slots, count, count_max;
    uint64_t skip;
    FILE *file; /* NULL: there are no runs */
    struct run *runs;
    size_t run_count, run_cap;
};

struct import_seen *import_seen_new(size_t keys_in_memory, uint64_t skip)
{
    struct import_seen *s = must_calloc(1, sizeof *s);
    *s = (struct import_seen){ .table = must_calloc(SLOTS_FIRST, sizeof *s->table),
                               .slots = SLOTS_FIRST,
                               .count_max = keys_in_memory != 0 ? keys_in_memory : KEYS_IN_MEMORY,
                               .skip = skip };
    return s;
}

static struct entry *find_slot(const struct import_seen *s, const struct entry *x)
{
    size_t i = x->key_too & (s->slots - 1);
    while (s->table[i].number != 0 &&
           (s->table[i].key != x->key || s->table[i].key_too != x->key_too))
        i = (i + 1) & (s->slots - 1);
    return &s->table[i];
}

static void grow(struct import_seen *s)
{
    struct entry *old = s->table;
    s->slots *= 2;
    s->table = must_calloc(s->slots, sizeof *s->table);
    for (size_t i = 0; i < s->slots / 2; i++)
        if (old[i].number != 0)
            *find_slot(s, &old[i]) = old[i];
    free(old);
}

/* The first row of a key stays in the table. */
static void insert(struct import_seen *s, const struct entry *x, struct import_conflict *ret)
{
    if (s->count == s->slots / 2)
        grow(s);
    struct entry *slot = find_slot(s, x);
    if (slot->number == 0) {
        *slot = *x;
        s->count++;
    } else if (slot->value != x->value && x->number > s->skip &&
               (ret->later == 0 || x->number < ret->later)) {
        *ret = (struct import_conflict){ slot->number, x->number };
    }
}

static void clear(struct import_seen *s)
{
    memset(s->table, 0, s->slots * sizeof *s->table);
    s->count = 0;
}

/* ---- Runs ---- */

static const char *temporary_folder(void)
{
    const char *folder = getenv("TMPDIR");
    return folder != NULL && folder[0] != '\0' ? folder : "/var/tmp"; /* /tmp may be in memory */
}

static err_t file_failed(struct err *e)
{
    return err_set(e, ERR_IO, "could not keep the hashes of the keys in %s: %s", temporary_folder(),
                   strerror(errno));
}

static FILE *open_temporary(void)
{
    char *path = must_format("%s/flotilla-load-XXXXXX", temporary_folder());
    int fd = mkstemp(path);
    if (fd >= 0)
        unlink(path);
    free(path);
    return fd >= 0 ? fdopen(fd, "w+") : NULL;
}

static int compare_keys(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    return (x->key > y->key) - (x->key < y->key);
}

static err_t write_run(struct import_seen *s, struct err *e)
{
    size_t count = 0;
    for (size_t i = 0; i < s->slots; i++)
        if (s->table[i].number != 0)
            s->table[count++] = s->table[i];
    qsort(s->table, count, sizeof *s->table, compare_keys);
    if (s->file == NULL)
        s->file = open_temporary();
    if (s->file == NULL || fwrite(s->table, sizeof *s->table, count, s->file) != count ||
        fflush(s->file) != 0)
        return file_failed(e);
    uint64_t at = s->run_count > 0 ? s->runs[s->run_count - 1].end : 0;
    must_grow(s->runs, s->run_cap, s->run_count + 1);
    s->runs[s->run_count++] = (struct run){ at, at + count };
    clear(s);
    return ERR_OK;
}

/* Reads the entries of a run into the table, up to those with the hash `last`. */
static err_t read_slice(struct import_seen *s, struct run *run, uint64_t last,
                        struct import_conflict *ret, struct err *e)
{
    struct entry x;
    if (fseeko(s->file, (off_t)(run->at * sizeof x), SEEK_SET) != 0)
        return file_failed(e);
    for (; run->at < run->end; run->at++) {
        if (fread(&x, sizeof x, 1, s->file) != 1)
            return file_failed(e);
        if (x.key > last)
            break;
        insert(s, &x, ret);
    }
    return ERR_OK;
}

err_t import_seen_add(struct import_seen *s, uint64_t number, struct bytes key, struct bytes value,
                      struct import_conflict *ret, struct err *e)
{
    const struct entry x = { .key = map_hash_bytes(key, 0),
                             .key_too = (uint32_t)map_hash_bytes(key, 1),
                             .value = (uint32_t)map_hash_bytes(value, 0),
                             .number = number };
    *ret = (struct import_conflict){ 0 };
    insert(s, &x, ret);
    return s->count < s->count_max ? ERR_OK : write_run(s, e);
}

err_t import_seen_end(struct import_seen *s, struct import_conflict *ret, struct err *e)
{
    *ret = (struct import_conflict){ 0 };
    err_t rc = s->file != NULL ? write_run(s, e) : ERR_OK;
    size_t slices =
        2 * s->run_count; /* so each has about half as many entries as the table takes */
    for (size_t i = 1; i <= slices && rc == ERR_OK; i++) {
        uint64_t last = i < slices ? UINT64_MAX / slices * i : UINT64_MAX;
        for (size_t r = 0; r < s->run_count && rc == ERR_OK; r++)
            rc = read_slice(s, &s->runs[r], last, ret, e);
        clear(s);
    }
    return rc;
}

void import_seen_free(struct import_seen *s)
{
    if (s == NULL)
        return;
    if (s->file != NULL)
        fclose(s->file);
    free(s->runs);
    free(s->table);
    free(s);
}
