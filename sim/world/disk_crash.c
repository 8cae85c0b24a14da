/* Crashes of a disk, copies of it, and deliberate damage to its files.
 *
 * A power cut first sets the names (durable_names plus the name operations that survive), then the contents of every
 * file (durable content plus the unsynced writes that survive). Afterwards the current and the durable state are
 * equal. With SIM_CRASH_SECTORS, each sector has one of its versions since the last sync, independently of the other
 * sectors. A version includes all earlier writes to its sector. */
#include "disk_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

/* What survives a crash. `seq_end` is for SIM_CRASH_PREFIX and SIM_CRASH_KEEP: all unsynced operations with a lower
 * sequence number survive, and a part of the write with this number may survive. */
struct crash_outcome {
    enum sim_crash how;
    uint64_t seq_end;
};

/* Returns true if the unsynced name operation with the number `seq` survives the crash. */
static bool name_op_survives(struct sim_disk *disk, const struct crash_outcome *outcome,
                             uint64_t seq)
{
    switch (outcome->how) {
    case SIM_CRASH_KEEP:
        return true;
    case SIM_CRASH_PREFIX:
        return seq < outcome->seq_end;
    case SIM_CRASH_SECTORS:
        return prng_chance(&disk->prng, 1, 2);
    default:
        return false;
    }
}

/* Makes a random number of the unsynced writes to each sector durable, the oldest first. If a truncate is lost, all
 * operations after it are lost too. */
static void crash_sectors(struct disk_inode *inode)
{
    struct prng *prng = &inode->disk->prng;
    uint64_t end = inode->current.len;
    /* each operation survives with a chance of `keep` in 4 */
    uint64_t keep = prng_range(prng, 1, 3);
    list_for_each(at, &inode->unsynced) {
        struct disk_write *w = container_of(at, struct disk_write, link);
        end = w->offset + w->len > end ? w->offset + w->len : end;
    }
    uint8_t *has_lost_write = must_calloc(1, (size_t)(end / SIM_SECTOR) + 1);
    bool truncate_lost = false;
    list_for_each(at, &inode->unsynced) {
        struct disk_write *w = container_of(at, struct disk_write, link);
        if (w->is_truncate) {
            if (!prng_chance(prng, keep, 4)) {
                truncate_lost = true;
                break;
            }
            disk_apply_write(inode, &inode->durable, w, /* from */ 0, /* len */ 0);
            continue;
        }
        /* sector by sector; once a sector has lost a write, it loses all later writes too */
        for (size_t from = 0; from < w->len;) {
            uint64_t sector = (w->offset + from) / SIM_SECTOR;
            size_t len = (size_t)((sector + 1) * SIM_SECTOR - (w->offset + from));
            len = len < w->len - from ? len : w->len - from;
            if (!has_lost_write[sector] && prng_chance(prng, keep, 4))
                disk_apply_write(inode, &inode->durable, w, from, len);
            else
                has_lost_write[sector] = 1;
            from += len;
        }
    }
    free(has_lost_write);
    /* The new size of the file may survive without the data. The missing sectors are zeros then. */
    if (!truncate_lost && inode->durable.len < inode->current.len && prng_chance(prng, 1, 4))
        disk_set_size(inode, &inode->durable,
                      prng_range(prng, inode->durable.len, inode->current.len));
}

/* Makes the writes with numbers below `seq_end` durable, and perhaps the first sectors of write `seq_end`. */
static void crash_prefix(struct disk_inode *inode, uint64_t seq_end)
{
    list_for_each(at, &inode->unsynced) {
        struct disk_write *w = container_of(at, struct disk_write, link);
        if (w->seq > seq_end)
            return;
        size_t len = w->len;
        if (w->seq == seq_end) {
            if (w->is_truncate)
                return;
            /* a torn write: a random prefix survives, rounded down to a sector boundary */
            uint64_t torn_len = prng_below(&inode->disk->prng, w->len + 1);
            uint64_t edge = (w->offset + torn_len) / SIM_SECTOR * SIM_SECTOR;
            len = edge <= w->offset ? 0 : (size_t)(edge - w->offset);
            if (len == 0)
                return;
        }
        disk_apply_write(inode, &inode->durable, w, 0, len);
    }
}

/* Chooses which unsynced writes of a file survive the crash, and sets its contents. */
static void crash_content(struct disk_inode *inode, const struct crash_outcome *outcome)
{
    bool was_synced = list_empty(&inode->unsynced) && !inode->diverged;
    if (outcome->how == SIM_CRASH_SECTORS)
        crash_sectors(inode);
    else if (outcome->how != SIM_CRASH_LOSE)
        crash_prefix(inode, outcome->seq_end); /* KEEP: seq_end is after all operations */
    disk_drop_unsynced(inode);
    inode->locked_by = NULL;
    if (was_synced)
        return; /* most files are synced: `current` and `durable` are equal already */
    disk_set_size(inode, &inode->current, inode->durable.len);
    disk_pages_copy(&inode->current, &inode->durable);
    inode->diverged = false;
}

/* Gives the directory the names that have survived the crash. */
static void crash_names(struct disk_inode *dir)
{
    disk_names_clear(&dir->current_names);
    for (size_t i = 0; i < dir->durable_names.len; i++)
        disk_names_set(&dir->current_names, dir->durable_names.entries[i].name,
                       dir->durable_names.entries[i].inode);
}

/* Calls `each` for every inode. Holds references to all inodes meanwhile: `each` may remove names, which would free
 * inodes. */
static void for_all_inodes(struct sim_disk *disk, const struct crash_outcome *outcome,
                           void (*each)(struct disk_inode *inode,
                                        const struct crash_outcome *outcome))
{
    list_for_each(at, &disk->inodes)
        disk_inode_ref(container_of(at, struct disk_inode, link));
    list_for_each(at, &disk->inodes)
        each(container_of(at, struct disk_inode, link), outcome);
    /* Releases the references from a copy of the list: an unref may free several inodes, which changes disk->inodes. */
    size_t count = 0;
    list_for_each(at, &disk->inodes)
        count++;
    struct disk_inode **held = must_calloc(1, (count + 1) * sizeof *held);
    count = 0;
    list_for_each(at, &disk->inodes)
        held[count++] = container_of(at, struct disk_inode, link);
    for (size_t i = 0; i < count; i++)
        disk_inode_unref(held[i]);
    free(held);
}

static void crash_inode(struct disk_inode *inode, const struct crash_outcome *outcome)
{
    if (inode->is_dir)
        crash_names(inode);
    else
        crash_content(inode, outcome);
}

static void unlock_inode(struct disk_inode *inode, const struct crash_outcome *outcome)
{
    (void)outcome;
    inode->locked_by = NULL;
}

/* Chooses what survives the crash. For SIM_CRASH_PREFIX, `seq_end` is the number of a random unsynced operation, or the
 * number after the last one. */
static struct crash_outcome choose_outcome(struct sim_disk *disk, enum sim_crash how)
{
    static const enum sim_crash power_cuts[] = { SIM_CRASH_LOSE, SIM_CRASH_PREFIX, SIM_CRASH_PREFIX,
                                                 SIM_CRASH_SECTORS, SIM_CRASH_SECTORS };
    if (how == SIM_CRASH_RANDOM)
        how = power_cuts[prng_below(&disk->prng, sizeof power_cuts / sizeof power_cuts[0])];
    struct crash_outcome outcome = { how, disk->seq };
    if (how != SIM_CRASH_PREFIX)
        return outcome;
    uint64_t oldest_unsynced = disk->seq;
    list_for_each(at, &disk->inodes) {
        struct disk_inode *inode = container_of(at, struct disk_inode, link);
        if (!list_empty(&inode->unsynced)) {
            uint64_t seq = container_of(inode->unsynced.next, struct disk_write, link)->seq;
            oldest_unsynced = seq < oldest_unsynced ? seq : oldest_unsynced;
        }
    }
    if (!list_empty(&disk->name_ops)) {
        uint64_t seq = container_of(disk->name_ops.next, struct disk_name_op, link)->seq;
        oldest_unsynced = seq < oldest_unsynced ? seq : oldest_unsynced;
    }
    outcome.seq_end = prng_range(&disk->prng, oldest_unsynced, disk->seq);
    return outcome;
}

void sim_disk_crash(struct sim_disk *disk, enum sim_crash how)
{
    disk->generation++;
    disk->stopped = false;
    disk->stop_at = 0;
    if (how == SIM_CRASH_KILL) {
        disk->crashes[how]++;
        for_all_inodes(disk, NULL, unlock_inode);
        return;
    }
    struct crash_outcome outcome = choose_outcome(disk, how);
    disk->crashes[outcome.how]++;
    list_for_each_safe(at, &disk->name_ops) {
        struct disk_name_op *op = container_of(at, struct disk_name_op, link);
        if (name_op_survives(disk, &outcome, op->seq))
            disk_name_op_make_durable(op);
        disk_name_op_free(op);
    }
    for_all_inodes(disk, &outcome, crash_inode);
}

/* ---- A copy ---- */

static void copy_names(struct disk_names *to, const struct disk_names *from)
{
    for (size_t i = 0; i < from->len; i++)
        disk_names_set(to, from->entries[i].name, from->entries[i].inode->copy);
}

struct sim_disk *sim_disk_copy(const struct sim_disk *from, uint64_t seed)
{
    struct sim_disk *to = sim_disk_new(seed);
    /* the inodes, with their contents and unsynced writes */
    list_for_each(at, &from->inodes) {
        struct disk_inode *old = container_of(at, struct disk_inode, link);
        struct disk_inode *inode = old == from->root ? to->root : disk_inode_new(to, old->is_dir);
        old->copy = inode;
        disk_inode_ref(inode); /* released below, once the copied names refer to the inode */
        inode->id = old->id;
        disk_pages_copy(&inode->current, &old->current);
        disk_pages_copy(&inode->durable, &old->durable);
        inode->last_offset = old->last_offset;
        inode->last_len = old->last_len;
        inode->written = old->written;
        inode->diverged = old->diverged;
        to->used += inode->current.len;
        list_for_each(w, &old->unsynced) {
            struct disk_write *old_write = container_of(w, struct disk_write, link);
            size_t size = sizeof *old_write + (old_write->is_zeros ? 0 : old_write->len);
            struct disk_write *new_write = must_calloc(1, size);
            memcpy(new_write, old_write, size);
            list_push_back(&inode->unsynced, &new_write->link);
        }
    }
    /* the names, now that each inode has its copy */
    list_for_each(at, &from->inodes) {
        struct disk_inode *old = container_of(at, struct disk_inode, link);
        copy_names(&old->copy->current_names, &old->current_names);
        copy_names(&old->copy->durable_names, &old->durable_names);
    }
    /* the unsynced name operations */
    list_for_each(at, &from->name_ops) {
        struct disk_name_op *old_op = container_of(at, struct disk_name_op, link);
        struct disk_name_op *new_op = must_calloc(1, sizeof *new_op);
        new_op->seq = old_op->seq;
        new_op->count = old_op->count;
        for (unsigned i = 0; i < old_op->count; i++) {
            struct disk_name_change *change = &old_op->changes[i];
            new_op->changes[i] =
                (struct disk_name_change){ change->dir->copy, strdup(change->name),
                                           change->inode == NULL ? NULL : change->inode->copy };
            disk_inode_ref(new_op->changes[i].dir);
            if (new_op->changes[i].inode != NULL)
                disk_inode_ref(new_op->changes[i].inode);
        }
        list_push_back(&to->name_ops, &new_op->link);
    }
    list_for_each(at, &from->inodes)
        disk_inode_unref(container_of(at, struct disk_inode, link)->copy);
    to->seq = from->seq;
    to->next_id = from->next_id;
    to->effects = from->effects;
    to->capacity = from->capacity;
    to->hidden = from->hidden;
    to->stall_ns = from->stall_ns;
    return to;
}

/* ---- Reading and damaging files ---- */

static err_t find_file(struct sim_disk *disk, const char *path, struct disk_inode **ret)
{
    struct disk_inode *inode = disk_find(disk, path);
    if (inode == NULL || inode->is_dir)
        return ERR_NOT_FOUND;
    *ret = inode;
    return ERR_OK;
}

err_t sim_disk_read_file(struct sim_disk *disk, const char *path, struct buf *ret)
{
    struct disk_inode *inode;
    err_t rc = find_file(disk, path, &inode);
    if (rc == ERR_OK) {
        struct buf copy = { 0 };
        size_t len = (size_t)inode->current.len;
        uint8_t *to = must_have(buf_reserve(&copy, len + 1)); /* + 1: not NULL for an empty file */
        disk_pages_read(&inode->current, 0, to, len);
        copy.len = len;
        *ret = copy;
    }
    return rc;
}

bool sim_disk_last_write(struct sim_disk *disk, const char *path, uint64_t *offset, uint64_t *len)
{
    struct disk_inode *inode;
    if (find_file(disk, path, &inode) != ERR_OK || !inode->written)
        return false;
    *offset = inode->last_offset;
    *len = inode->last_len;
    return true;
}

/* Makes the current content of the file durable and returns its inode. */
static err_t sync_file(struct sim_disk *disk, const char *path, struct disk_inode **ret)
{
    err_t rc = find_file(disk, path, ret);
    if (rc == ERR_OK) {
        disk_drop_unsynced(*ret);
        disk_pages_copy(&(*ret)->durable, &(*ret)->current);
        (*ret)->diverged = false;
    }
    return rc;
}

err_t sim_disk_overwrite(struct sim_disk *disk, const char *path, uint64_t offset, struct bytes src)
{
    struct disk_inode *inode;
    err_t rc = sync_file(disk, path, &inode);
    if (rc != ERR_OK || src.len == 0)
        return rc;
    uint64_t end = offset + src.len;
    if (end > inode->current.len) {
        disk_set_size(inode, &inode->current, end);
        disk_set_size(inode, &inode->durable, end);
    }
    disk_pages_write(&inode->current, offset, src.data, src.len);
    disk_pages_write(&inode->durable, offset, src.data, src.len);
    return ERR_OK;
}

err_t sim_disk_flip_bit(struct sim_disk *disk, const char *path, uint64_t offset, unsigned bit)
{
    struct disk_inode *inode;
    err_t rc = sync_file(disk, path, &inode);
    if (rc != ERR_OK)
        return rc;
    if (offset >= inode->current.len)
        return ERR_INVALID_ARGUMENT;
    uint8_t byte;
    disk_pages_read(&inode->current, offset, &byte, 1);
    byte ^= (uint8_t)(1u << bit % 8);
    return sim_disk_overwrite(disk, path, offset, bytes_from(&byte, 1));
}

err_t sim_disk_zero_bytes(struct sim_disk *disk, const char *path, uint64_t offset, uint64_t len)
{
    uint8_t *zeros = must_calloc(1, (size_t)len + 1);
    err_t rc = sim_disk_overwrite(disk, path, offset, bytes_from(zeros, (size_t)len));
    free(zeros);
    return rc;
}

err_t sim_disk_truncate_file(struct sim_disk *disk, const char *path, uint64_t size)
{
    struct disk_inode *inode;
    err_t rc = sync_file(disk, path, &inode);
    if (rc == ERR_OK) {
        disk_set_size(inode, &inode->current, size);
        disk_set_size(inode, &inode->durable, size);
    }
    return rc;
}

err_t sim_disk_remove_name(struct sim_disk *disk, const char *path)
{
    char name[256];
    struct disk_inode *dir = disk_find_parent(disk, path, name);
    if (dir == NULL || disk_names_get(&dir->current_names, name) == NULL)
        return ERR_NOT_FOUND;
    disk_names_set(&dir->current_names, name, NULL);
    disk_names_set(&dir->durable_names, name, NULL);
    list_for_each_safe(at, &disk->name_ops) {
        struct disk_name_op *op = container_of(at, struct disk_name_op, link);
        for (unsigned i = 0; i < op->count; i++)
            /* an unsynced operation on this name could bring it back, so it is turned into a removal */
            if (op->changes[i].dir == dir && strcmp(op->changes[i].name, name) == 0) {
                disk_inode_unref(op->changes[i].inode);
                op->changes[i].inode = NULL;
            }
    }
    return ERR_OK;
}
