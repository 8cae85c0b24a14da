#include "seen.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/map.h"
#include "base/must.h"

enum { KEYS_IN_MEMORY = 1 << 20, SLOTS_FIRST = 64 };
/* After so many lookups, a file's pages are given back to the page cache. Each lookup may map 16 of them. */
enum { LOOKUPS_MAPPED = 512 };

struct entry {
    uint64_t key;
    uint32_t key_too, value; /* with 96 bits, no two keys of a file have the same hash */
    uint64_t number;         /* 0: the slot is free */
};

/* Open addressing; at most half full. */
struct table {
    struct entry *slots;
    size_t size; /* a power of two */
    bool is_file;
};

struct import_seen {
    struct table table;
    size_t count, lookups, keys_in_memory;
};

static const char *temporary_folder(void)
{
    const char *folder = getenv("TMPDIR");
    return folder != NULL && folder[0] != '\0' ? folder : "/var/tmp"; /* /tmp may be in memory */
}

/* Reserves the file's room first, because a full disk would otherwise end the process with SIGBUS. */
static err_t map_file(struct table *t, struct err *e)
{
    size_t bytes = t->size * sizeof *t->slots;
    char *path = must_format("%s/flotilla-load-XXXXXX", temporary_folder());
    int fd = mkstemp(path), why = errno;
    if (fd >= 0) {
        unlink(path);
        why = posix_fallocate(fd, 0, (off_t)bytes);
        if (why == 0 &&
            (t->slots = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)) == MAP_FAILED)
            why = errno;
        close(fd);
    }
    free(path);
    if (fd < 0 || why != 0)
        return err_set(e, ERR_IO, "could not keep the hashes of the keys in %s: %s",
                       temporary_folder(), strerror(why));
    (void)madvise(t->slots, bytes, MADV_RANDOM);
    return ERR_OK;
}

static void release_pages(const struct table *t)
{
    if (t->is_file)
        (void)madvise(t->slots, t->size * sizeof *t->slots, MADV_DONTNEED);
}

static void free_table(const struct table *t)
{
    if (t->is_file)
        munmap(t->slots, t->size * sizeof *t->slots);
    else
        free(t->slots);
}

static struct entry *find_slot(const struct table *t, const struct entry *x)
{
    size_t i = x->key & (t->size - 1);
    while (t->slots[i].number != 0 &&
           (t->slots[i].key != x->key || t->slots[i].key_too != x->key_too))
        i = (i + 1) & (t->size - 1);
    return &t->slots[i];
}

static err_t grow(struct import_seen *s, struct err *e)
{
    enum { SLOTS_MAPPED = 1 << 16 }; /* both tables are passed in order */
    struct table old = s->table,
                 t = { .size = 2 * old.size, .is_file = s->count >= s->keys_in_memory };
    if (!t.is_file)
        t.slots = must_calloc(t.size, sizeof *t.slots);
    else if (map_file(&t, e) != ERR_OK)
        return e->code;
    for (size_t i = 0; i < old.size; i++) {
        if (old.slots[i].number != 0)
            *find_slot(&t, &old.slots[i]) = old.slots[i];
        if (i % SLOTS_MAPPED == 0) {
            release_pages(&old);
            release_pages(&t);
        }
    }
    free_table(&old);
    s->table = t;
    return ERR_OK;
}

struct import_seen *import_seen_new(size_t keys_in_memory)
{
    struct import_seen *s = must_calloc(1, sizeof *s);
    s->table = (struct table){ .slots = must_calloc(SLOTS_FIRST, sizeof(struct entry)),
                               .size = SLOTS_FIRST };
    s->keys_in_memory = keys_in_memory != 0 ? keys_in_memory : KEYS_IN_MEMORY;
    return s;
}

err_t import_seen_add(struct import_seen *s, uint64_t number, struct bytes key, struct bytes value,
                      uint64_t *earlier, struct err *e)
{
    const struct entry x = { .key = map_hash_bytes(key, 0),
                             .key_too = (uint32_t)map_hash_bytes(key, 1),
                             .value = (uint32_t)map_hash_bytes(value, 0),
                             .number = number };
    if (s->count == s->table.size / 2 && grow(s, e) != ERR_OK)
        return e->code;
    struct entry *slot = find_slot(&s->table, &x);
    if (slot->number == 0) {
        *slot = x;
        s->count++;
    }
    *earlier = slot->value != x.value ? slot->number : 0;
    if (++s->lookups % LOOKUPS_MAPPED == 0)
        release_pages(&s->table);
    return ERR_OK;
}

void import_seen_free(struct import_seen *s)
{
    if (s != NULL)
        free_table(&s->table);
    free(s);
}
