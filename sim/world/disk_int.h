/* Internal state of a simulated disk, shared by disk.c (names), disk_data.c and disk_pages.c (contents), disk_crash.c,
 * disk_fault.c and file.c. */
#pragma once

#include "base/list.h"
#include "base/prng.h"
#include "disk.h"

/* The bytes of a file. A page to which only zeros were written takes no memory, so new log segments are cheap. */
struct disk_pages {
    uint8_t **pages; /* NULL: zeros. In the last page the bytes after `len` are zeros. */
    size_t cap;
    uint64_t len;
};

/* One unsynced change of a file's content: a write or a truncate. */
struct disk_write {
    struct list link; /* in inode->unsynced */
    uint64_t seq;     /* sequence number; content and name changes share one sequence */
    bool is_truncate; /* truncate to `offset`; `data` is empty */
    bool is_zeros;    /* `len` zeros; `data` is empty */
    uint64_t offset;
    size_t len;
    uint8_t data[];
};

/* One name in a directory. */
struct disk_name {
    char *name;
    struct disk_inode *inode;
};
/* All names in a directory. */
struct disk_names {
    struct disk_name *entries; /* sorted by bytes */
    size_t len, cap;
};

struct disk_inode {
    struct list link; /* in disk->inodes */
    struct sim_disk *disk;
    uint64_t id;
    bool is_dir;
    /* number of current and durable names, unsynced name operations, open files and watches that refer to the inode */
    unsigned refs;
    struct disk_pages current, durable; /* contents; no crash loses `durable` */
    /* List of struct disk_write, oldest first. Unless `diverged` is set, `current` is `durable` plus these changes. */
    struct list unsynced;
    bool diverged; /* a sync has failed, so `current` has changes that a power cut loses */
    struct disk_names current_names, durable_names;
    const void *locked_by;          /* the open file that holds the lock */
    unsigned watched;               /* number of watches on this directory */
    uint64_t last_offset, last_len; /* range of the last write, if `written` */
    bool written;
    err_t withheld;          /* sim_disk_withhold() */
    struct disk_inode *copy; /* this inode in the copy that sim_disk_copy() is making */
};

/* One name that is set or removed in a directory. */
struct disk_name_change {
    struct disk_inode *dir;
    char *name;
    struct disk_inode *inode; /* NULL: the name is removed */
};
/* One unsynced operation on names. A rename has two changes, which survive a crash together or not at all. */
struct disk_name_op {
    struct list link; /* in disk->name_ops */
    uint64_t seq;
    unsigned count;
    struct disk_name_change changes[2];
};

struct disk_planned_fault {
    struct list link; /* in disk->plans */
    enum sim_fault fault;
    uint64_t nth; /* as in sim_disk_plan_fault(); counts down */
    char *path_part;
};

/* Callbacks of the sim_world that uses the disk; all NULL if there is none. */
struct disk_host {
    void *user;
    void (*elapsed)(void *user, uint64_t ns); /* an operation took this long */
    /* a name or file in this directory has changed */
    void (*changed)(void *user, const struct disk_inode *dir);
    /* for the hash and the trace */
    void (*record_event)(void *user, const char *what, uint64_t id, uint64_t a, uint64_t b);
};

struct sim_disk {
    struct prng prng;
    struct disk_inode *root;
    struct list inodes, name_ops, plans;
    uint64_t seq, next_id; /* numbers for the next unsynced change and the next inode */
    /* number of crashes; a file that was opened before the last crash returns ERR_IO */
    uint64_t generation;
    uint64_t effects, stop_at;
    size_t open_files;
    bool stopped;
    uint64_t used, capacity, hidden, stall_ns, sync_delay_ns;
    bool is_nearly_full;
    uint32_t per_million[SIM_FAULT_COUNT]; /* rate of each fault */
    const char *spared;                    /* from sim_disk_spare() */
    /* how many times each fault and each kind of crash has occurred */
    uint64_t count[SIM_FAULT_COUNT], crashes[SIM_CRASH_COUNT];
    struct disk_host host;
};

/* disk.c: names */
/* Returns a new inode without references. */
struct disk_inode *disk_inode_new(struct sim_disk *disk, bool is_dir);
void disk_inode_ref(struct disk_inode *inode);
/* Releases a reference. The last one frees the inode. NULL is allowed. */
void disk_inode_unref(struct disk_inode *inode);
struct disk_inode *disk_names_get(const struct disk_names *names, const char *name);
void disk_names_set(struct disk_names *names, const char *name, struct disk_inode *inode);
void disk_names_clear(struct disk_names *names);
/* Returns the inode at `path`, or NULL. */
struct disk_inode *disk_find(struct sim_disk *disk, const char *path);
/* Returns the directory that contains `path` and copies the last name of the path to `name`. Returns NULL if that
 * directory does not exist. */
struct disk_inode *disk_find_parent(struct sim_disk *disk, const char *path, char name[256]);
void disk_name_op_free(struct disk_name_op *op);
void disk_name_op_make_durable(struct disk_name_op *op);
/* Creates a file or directory. Nothing may exist at `path`. `ret` may be NULL. */
err_t disk_create(struct sim_disk *disk, const char *path, bool is_dir, struct disk_inode **ret,
                  struct err *e);
err_t disk_rename(struct sim_disk *disk, const char *from, const char *to, struct err *e);
err_t disk_remove(struct sim_disk *disk, const char *path, struct err *e);
err_t disk_dir_sync(struct sim_disk *disk, const char *path, struct err *e);

/* disk_data.c: contents */
/* `content` is the `current` or the `durable` content of the inode, here and in disk_apply_write(). */
void disk_set_size(struct disk_inode *inode, struct disk_pages *content, uint64_t size);
/* Applies a truncate to `content`, or a part of a write: `len` bytes of its data, beginning with byte `from`. */
void disk_apply_write(struct disk_inode *inode, struct disk_pages *content,
                      const struct disk_write *write, size_t from, size_t len);
void disk_drop_unsynced(struct disk_inode *inode);
/* Here and in the next three functions, `path` is only for error messages and planned faults. */
err_t disk_read(struct disk_inode *inode, const char *path, uint64_t offset, void *out, size_t len,
                size_t *got, struct err *e);
err_t disk_write(struct disk_inode *inode, const char *path, uint64_t offset,
                 const struct bytes *iov, unsigned n, struct err *e);
err_t disk_truncate(struct disk_inode *inode, const char *path, uint64_t size, struct err *e);
err_t disk_sync(struct disk_inode *inode, const char *path, struct err *e);

/* disk_pages.c: bytes. Ranges to write, read or zero must lie within `p->len`. */
void disk_pages_resize(struct disk_pages *p, uint64_t len);
void disk_pages_write(struct disk_pages *p, uint64_t offset, const uint8_t *from, size_t len);
void disk_pages_zero(struct disk_pages *p, uint64_t offset, size_t len);
void disk_pages_read(const struct disk_pages *p, uint64_t offset, uint8_t *to, size_t len);
/* Makes `to` an independent copy. */
void disk_pages_copy(struct disk_pages *to, const struct disk_pages *from);
/* Frees the memory and resets to {0}. */
void disk_pages_free(struct disk_pages *p);

/* disk_fault.c */
/* Called at each operation that `fault` can affect. Returns true, and counts the fault, if it occurs now. */
bool disk_inject(struct sim_disk *disk, enum sim_fault fault, const char *path);
/* Begins effect number `effects + 1`. Returns ERR_IO if the machine has stopped or stops before this effect. `what`,
 * `id`, `a` and `b` go into the hash and the trace. */
err_t disk_begin_effect(struct sim_disk *disk, const char *what, const char *path, uint64_t id,
                        uint64_t a, uint64_t b, struct err *e);
/* Returns ERR_RESOURCE_EXHAUSTED if SIM_FAULT_DESCRIPTOR occurs at this open of `path`. */
err_t disk_check_descriptor(struct sim_disk *disk, const char *path, struct err *e);
/* Returns ERR_IO if the machine has stopped. */
err_t disk_check_running(struct sim_disk *disk, const char *path, struct err *e);
/* Advances virtual time by a random duration from [min_ns, 4 * min_ns], plus a stall if SIM_FAULT_STALL occurs. */
void disk_take_time(struct sim_disk *disk, const char *path, uint64_t min_ns);

bool disk_is_zeros(const void *data, size_t len);
