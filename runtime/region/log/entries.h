/* Log entries in memory, with reference counts. A region finds them by index, in two places:
 *
 *   region_entries   [ 41 | 42 | 43 | 44 ]     the newest entries of its log, without gaps
 *   region_window    [ 7 | 8 | 9 ]             entries that were read back from the log (log_window.c)
 *
 * An entry does not change after it was filled in, but it may get hints. References are counted on the loop thread. A
 * job in a lane may read an entry as long as the loop thread holds a reference. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "raft/raft.h"

struct region_entry {
    uint32_t refs, len;
    raft_term term;
    raft_index index;
    uint8_t *hints; /* owned; NULL: none have arrived (hints.h) */
    uint32_t hints_len;
    uint8_t type; /* enum raft_ent_type */
    uint8_t data[];
};

/* Creates an entry with one reference; the caller fills it in. Returns NULL if memory runs out. */
struct region_entry *region_entry_new(uint32_t len);
/* Copies an entry. The copy has one reference. Returns NULL if memory runs out. */
struct region_entry *region_entry_copy(const struct raft_ent *ent);
uint64_t region_entry_hlc(const struct region_entry *entry); /* the entry's stamp; 0: none */
struct region_entry *region_entry_ref(struct region_entry *entry);
void region_entry_unref(struct region_entry *entry); /* NULL is allowed */
/* Returns the entry whose field `data` is at the address `data`. */
struct region_entry *region_entry_of(const void *data);
struct raft_ent region_entry_ent(const struct region_entry *entry); /* the data is borrowed */

/* The newest log entries of one region. */
struct region_entries {
    struct region_entry **ring;
    uint32_t cap, at, count; /* cap: a power of 2; at: index in `ring` of the first entry */
    raft_index first;
    size_t bytes;
};

void region_entries_free(struct region_entries *c);
/* Appends an entry and takes its reference over. First drops all entries with this index or a greater one. If there
 * would be a gap before the new entry, drops the older ones too. */
void region_entries_push(struct region_entries *c, struct region_entry *entry);
/* Returns NULL if the entry is not here. */
struct region_entry *region_entries_get(const struct region_entries *c, raft_index index);
/* Drops all entries up to and including `index`. */
void region_entries_drop(struct region_entries *c, raft_index index);
/* Loads the place of the next entry into the CPU's cache. */
void region_entries_prefetch(const struct region_entries *c);
