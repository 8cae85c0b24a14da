/* Names of files and directories: what processes see, what is durable, and the unsynced operations between the two.
 *
 *   create, rename, remove ──> current_names, and one disk_name_op
 *   dir_sync(d) ──> operations that affect d are applied to durable_names
 *
 * An inode lives as long as a current or durable name, an unsynced name operation, an open file or a watch refers to
 * it. */
#include "disk_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

enum { NAME_NS = 8000, DIR_SYNC_NS = 60000 };

bool disk_is_zeros(const void *data, size_t len)
{
    const uint8_t *at = data; /* all bytes are 0 if the first is, and each one equals the next */
    return len == 0 || (at[0] == 0 && memcmp(at, at + 1, len - 1) == 0);
}

/* ---- Inodes ---- */

struct disk_inode *disk_inode_new(struct sim_disk *disk, bool is_dir)
{
    struct disk_inode *inode = must_calloc(1, sizeof *inode);
    inode->disk = disk;
    inode->id = disk->next_id++;
    inode->is_dir = is_dir;
    list_init(&inode->unsynced);
    list_push_back(&disk->inodes, &inode->link);
    return inode;
}

void disk_inode_ref(struct disk_inode *inode)
{
    inode->refs++;
}

void disk_inode_unref(struct disk_inode *inode)
{
    if (inode == NULL || --inode->refs > 0)
        return;
    list_remove(&inode->link);
    disk_names_clear(&inode->current_names);
    disk_names_clear(&inode->durable_names);
    disk_drop_unsynced(inode);
    inode->disk->used -= inode->current.len;
    disk_pages_free(&inode->current);
    disk_pages_free(&inode->durable);
    free(inode);
}

/* ---- One directory's names ---- */

static size_t lower_bound(const struct disk_names *names, const char *name)
{
    size_t lo = 0, hi = names->len;
    while (lo < hi) {
        size_t mid = (lo + hi) / 2;
        if (strcmp(names->entries[mid].name, name) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

struct disk_inode *disk_names_get(const struct disk_names *names, const char *name)
{
    size_t at = lower_bound(names, name);
    return at < names->len && strcmp(names->entries[at].name, name) == 0 ? names->entries[at].inode
                                                                         : NULL;
}

/* Sets the inode of a name; NULL removes the name. */
void disk_names_set(struct disk_names *names, const char *name, struct disk_inode *inode)
{
    size_t at = lower_bound(names, name);
    bool exists = at < names->len && strcmp(names->entries[at].name, name) == 0;
    if (inode != NULL)
        disk_inode_ref(inode);
    if (exists && inode != NULL) {
        struct disk_inode *old = names->entries[at].inode;
        names->entries[at].inode = inode;
        disk_inode_unref(old);
    } else if (exists) {
        struct disk_name old = names->entries[at];
        names->len--;
        memmove(&names->entries[at], &names->entries[at + 1],
                (names->len - at) * sizeof names->entries[0]);
        free(old.name);
        disk_inode_unref(old.inode);
    } else if (inode != NULL) {
        must_grow(names->entries, names->cap, names->len + 1);
        memmove(&names->entries[at + 1], &names->entries[at],
                (names->len - at) * sizeof names->entries[0]);
        names->entries[at] = (struct disk_name){ must_strdup(name), inode };
        names->len++;
    }
}

void disk_names_clear(struct disk_names *names)
{
    for (size_t i = 0; i < names->len; i++) {
        free(names->entries[i].name);
        disk_inode_unref(names->entries[i].inode);
    }
    free(names->entries);
    *names = (struct disk_names){ 0 };
}

/* ---- Paths ---- */

/* Takes the next name from `*path`. Returns false at the end. Skips empty names and ".". */
static bool next_name(const char **path, char name[256])
{
    for (;;) {
        while (**path == '/')
            (*path)++;
        size_t len = strcspn(*path, "/");
        if (len == 0)
            return false;
        assert(len < 256 && !(len == 2 && memcmp(*path, "..", 2) == 0)); /* ".." is not supported */
        memcpy(name, *path, len);
        name[len] = '\0';
        *path += len;
        if (strcmp(name, ".") != 0)
            return true;
    }
}

struct disk_inode *disk_find(struct sim_disk *disk, const char *path)
{
    struct disk_inode *at = disk->root;
    char name[256];
    while (at != NULL && next_name(&path, name))
        at = at->is_dir ? disk_names_get(&at->current_names, name) : NULL;
    return at;
}

struct disk_inode *disk_find_parent(struct sim_disk *disk, const char *path, char name[256])
{
    struct disk_inode *at = disk->root;
    char next[256];
    if (!next_name(&path, name))
        return NULL; /* the root has no parent */
    while (next_name(&path, next)) {
        at = at->is_dir ? disk_names_get(&at->current_names, name) : NULL;
        if (at == NULL)
            return NULL;
        memcpy(name, next, sizeof next);
    }
    return at->is_dir ? at : NULL;
}

/* ---- Name operations ---- */

static struct disk_name_op *name_op_new(struct sim_disk *disk)
{
    struct disk_name_op *op = must_calloc(1, sizeof *op);
    op->seq = disk->seq++;
    list_push_back(&disk->name_ops, &op->link);
    return op;
}

/* Adds a change to the operation and applies it to the current names: `name` in `dir` now refers to `inode`, or is
 * removed if `inode` is NULL. */
static void name_op_add(struct disk_name_op *op, struct disk_inode *dir, const char *name,
                        struct disk_inode *inode)
{
    disk_inode_ref(dir);
    if (inode != NULL)
        disk_inode_ref(inode);
    op->changes[op->count++] = (struct disk_name_change){ dir, must_strdup(name), inode };
    disk_names_set(&dir->current_names, name, inode);
    if (dir->disk->host.changed != NULL)
        dir->disk->host.changed(dir->disk->host.user, dir);
}

void disk_name_op_make_durable(struct disk_name_op *op)
{
    for (unsigned i = 0; i < op->count; i++)
        disk_names_set(&op->changes[i].dir->durable_names, op->changes[i].name,
                       op->changes[i].inode);
}

void disk_name_op_free(struct disk_name_op *op)
{
    list_remove(&op->link);
    for (unsigned i = 0; i < op->count; i++) {
        free(op->changes[i].name);
        disk_inode_unref(op->changes[i].inode);
        disk_inode_unref(op->changes[i].dir);
    }
    free(op);
}

/* Begins an effect (a numbered disk operation, disk.h) that changes a name. Fails if the machine has stopped, or if
 * SIM_FAULT_NAME occurs. */
static err_t begin_name_effect(struct sim_disk *disk, const char *what, const char *path,
                               uint64_t id, struct err *e)
{
    err_t rc = disk_begin_effect(disk, what, path, id, /* offset */ 0, /* len */ 0, e);
    if (rc != ERR_OK)
        return rc;
    if (disk_inject(disk, SIM_FAULT_NAME, path))
        return err_set(e, ERR_IO, "%s \"%s\": injected", what, path);
    disk_take_time(disk, path, NAME_NS);
    return ERR_OK;
}

/* Begins an effect that adds a name. It fails for the reasons of begin_name_effect(), or if SIM_FAULT_INODE occurs. */
static err_t begin_new_name_effect(struct sim_disk *disk, const char *what, const char *path,
                                   uint64_t id, struct err *e)
{
    err_t rc = begin_name_effect(disk, what, path, id, e);
    if (rc == ERR_OK && disk_inject(disk, SIM_FAULT_INODE, path))
        rc = err_set(e, ERR_DISK_FULL, "%s \"%s\": no room for a name", what, path);
    return rc;
}

err_t disk_create(struct sim_disk *disk, const char *path, bool is_dir, struct disk_inode **ret,
                  struct err *e)
{
    char name[256];
    struct disk_inode *dir = disk_find_parent(disk, path, name);
    if (dir == NULL)
        return err_set(e, ERR_NOT_FOUND, "could not create \"%s\": its directory does not exist",
                       path);
    err_t rc = begin_new_name_effect(disk, is_dir ? "mkdir" : "create", path, disk->next_id, e);
    if (rc != ERR_OK)
        return rc;
    struct disk_inode *inode = disk_inode_new(disk, is_dir);
    name_op_add(name_op_new(disk), dir, name, inode);
    if (ret != NULL)
        *ret = inode;
    return ERR_OK;
}

err_t disk_rename(struct sim_disk *disk, const char *from, const char *to, struct err *e)
{
    char from_name[256], to_name[256];
    struct disk_inode *from_dir = disk_find_parent(disk, from, from_name);
    struct disk_inode *to_dir = disk_find_parent(disk, to, to_name);
    struct disk_inode *inode =
        from_dir == NULL ? NULL : disk_names_get(&from_dir->current_names, from_name);
    struct disk_inode *replaced =
        to_dir == NULL ? NULL : disk_names_get(&to_dir->current_names, to_name);
    if (inode == NULL || to_dir == NULL)
        return err_set(e, ERR_NOT_FOUND,
                       "could not rename \"%s\" to \"%s\": no such file or directory", from, to);
    size_t len = strlen(from);
    /* only a file may replace a file, and a directory cannot move into itself */
    if ((replaced != NULL && (replaced->is_dir || inode->is_dir)) ||
        (strncmp(from, to, len) == 0 && to[len] == '/'))
        return err_set(e, ERR_IO, "could not rename \"%s\" to \"%s\": a directory is in the way",
                       from, to);
    err_t rc = begin_new_name_effect(disk, "rename", to, inode->id, e);
    if (rc != ERR_OK || replaced == inode)
        return rc;
    struct disk_name_op *op = name_op_new(disk);
    /* this reference keeps the inode alive between the removal of the old name and the addition of the new one */
    disk_inode_ref(inode);
    name_op_add(op, from_dir, from_name, NULL);
    name_op_add(op, to_dir, to_name, inode);
    disk_inode_unref(inode);
    return ERR_OK;
}

err_t disk_remove(struct sim_disk *disk, const char *path, struct err *e)
{
    char name[256];
    struct disk_inode *dir = disk_find_parent(disk, path, name);
    struct disk_inode *inode = dir == NULL ? NULL : disk_names_get(&dir->current_names, name);
    if (inode == NULL)
        return err_set(e, ERR_NOT_FOUND, "could not remove \"%s\": no such file or directory",
                       path);
    if (inode->current_names.len > 0)
        return err_set(e, ERR_IO, "could not remove \"%s\": the directory is not empty", path);
    err_t rc = begin_name_effect(disk, "remove", path, inode->id, e);
    if (rc == ERR_OK)
        name_op_add(name_op_new(disk), dir, name, NULL);
    return rc;
}

err_t disk_dir_sync(struct sim_disk *disk, const char *path, struct err *e)
{
    struct disk_inode *dir = disk_find(disk, path);
    if (dir == NULL || !dir->is_dir)
        return err_set(e, ERR_NOT_FOUND, "could not sync directory \"%s\": it does not exist",
                       path);
    err_t rc = disk_check_descriptor(disk, path, e);
    if (rc == ERR_OK)
        rc = begin_name_effect(disk, "dirsync", path, dir->id, e);
    if (rc != ERR_OK)
        return rc;
    disk_take_time(disk, path, DIR_SYNC_NS);
    if (disk_inject(disk, SIM_FAULT_LIE, path))
        return ERR_OK;
    /* a rename between two directories becomes durable as a whole when either of them is synced */
    list_for_each_safe(at, &disk->name_ops) {
        struct disk_name_op *op = container_of(at, struct disk_name_op, link);
        if (op->changes[0].dir == dir || (op->count == 2 && op->changes[1].dir == dir)) {
            disk_name_op_make_durable(op);
            disk_name_op_free(op);
        }
    }
    return ERR_OK;
}

/* ---- The disk ---- */

struct sim_disk *sim_disk_new(uint64_t seed)
{
    struct sim_disk *disk = must_calloc(1, sizeof *disk);
    prng_seed(&disk->prng, seed);
    list_init(&disk->inodes);
    list_init(&disk->name_ops);
    list_init(&disk->plans);
    disk->next_id = 1;
    disk->stall_ns = 1000000000;
    sim_disk_set_capacity(disk, /* the default */ 0);
    disk->root = disk_inode_new(disk, /* is_dir */ true);
    disk_inode_ref(disk->root);
    return disk;
}

void sim_disk_cancel_faults(struct sim_disk *disk)
{
    list_for_each_safe(at, &disk->plans) {
        struct disk_planned_fault *plan = container_of(at, struct disk_planned_fault, link);
        free(plan->path_part);
        free(plan);
    }
    list_init(&disk->plans);
}

void sim_disk_free(struct sim_disk *disk)
{
    if (disk == NULL)
        return;
    list_for_each_safe(at, &disk->name_ops)
        disk_name_op_free(container_of(at, struct disk_name_op, link));
    sim_disk_cancel_faults(disk);
    disk_inode_unref(disk->root);
    assert(list_empty(&disk->inodes)); /* if not, a sim_world on this disk still has open files */
    free(disk);
}
