/* Contents of files: what processes see, and what is durable.
 *
 *   write         changes `current`, and queues the bytes
 *   sync          applies the queue to `durable`, in order
 *   failed sync   drops the queue; `current` still has the data, and the next sync returns ERR_OK, as on Linux */
#include "disk_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

enum { FILE_BYTES_MAX = 1 << 30, OP_NS = 4000, SYNC_NS = 60000, BYTES_PER_NS = 2 };

void disk_set_size(struct disk_inode *inode, struct disk_pages *content, uint64_t size)
{
    if (content == &inode->current)
        /* if the file gets smaller, the unsigned difference wraps around, and the sum is still right */
        inode->disk->used += size - content->len;
    disk_pages_resize(content, size);
}

void disk_apply_write(struct disk_inode *inode, struct disk_pages *content,
                      const struct disk_write *write, size_t from, size_t len)
{
    uint64_t begin = write->offset + from;
    if (write->is_truncate) {
        disk_set_size(inode, content, write->offset);
        return;
    }
    if (begin + len > content->len)
        disk_set_size(inode, content, begin + len);
    if (write->is_zeros)
        disk_pages_zero(content, begin, len);
    else
        disk_pages_write(content, begin, write->data + from, len);
}

void disk_drop_unsynced(struct disk_inode *inode)
{
    struct list *at;
    while ((at = list_pop_front(&inode->unsynced)) != NULL)
        free(container_of(at, struct disk_write, link));
}

uint64_t sim_disk_unsynced_bytes(const struct sim_disk *disk)
{
    uint64_t bytes = 0;
    list_for_each(at, &disk->inodes)
        list_for_each(w, &container_of(at, struct disk_inode, link)->unsynced)
            bytes += container_of(w, struct disk_write, link)->len;
    return bytes;
}

err_t disk_read(struct disk_inode *inode, const char *path, uint64_t offset, void *out, size_t len,
                size_t *got, struct err *e)
{
    struct sim_disk *disk = inode->disk;
    err_t rc = disk_check_running(disk, path, e);
    if (rc != ERR_OK)
        return rc;
    if (disk_inject(disk, SIM_FAULT_READ, path))
        return err_set(e, ERR_IO, "could not read \"%s\" at %llu: injected", path,
                       (unsigned long long)offset);
    size_t n = 0;
    if (offset < inode->current.len) {
        n = inode->current.len - (size_t)offset;
        n = n < len ? n : len;
        disk_pages_read(&inode->current, offset, out, n);
    }
    if (n > 0 && disk_inject(disk, SIM_FAULT_FLIP, path))
        ((uint8_t *)out)[prng_below(&disk->prng, n)] ^= (uint8_t)(1u << prng_below(&disk->prng, 8));
    disk_take_time(disk, path, OP_NS / 4 + n / BYTES_PER_NS);
    *got = n;
    return ERR_OK;
}

static struct disk_write *new_write(struct disk_inode *inode, uint64_t offset, size_t len,
                                    bool is_zeros)
{
    /* not calloc(): filling the memory of a large write with zeros would take time */
    struct disk_write *w = must_malloc(sizeof *w + (is_zeros ? 0 : len));
    *w = (struct disk_write){
        .offset = offset, .len = len, .is_zeros = is_zeros, .seq = inode->disk->seq++
    };
    return w;
}

static void add_write(struct disk_inode *inode, struct disk_write *w)
{
    disk_apply_write(inode, &inode->current, w, 0, w->len);
    list_push_back(&inode->unsynced, &w->link);
}

/* At an injected error, a random prefix of the data is written. On a full disk, as much is written as fits. */
err_t disk_write(struct disk_inode *inode, const char *path, uint64_t offset,
                 const struct bytes *iov, unsigned n, struct err *e)
{
    struct sim_disk *disk = inode->disk;
    size_t len = 0;
    bool is_zeros = true;
    for (unsigned i = 0; i < n; i++) {
        len += iov[i].len;
        is_zeros = is_zeros && disk_is_zeros(iov[i].data, iov[i].len);
    }
    err_t rc = disk_begin_effect(disk, "write", path, inode->id, offset, len, e);
    if (rc != ERR_OK)
        return rc;
    if (offset + len > FILE_BYTES_MAX)
        return err_set(e, ERR_TOO_LARGE, "\"%s\": a simulated file holds at most %d bytes", path,
                       FILE_BYTES_MAX);
    struct disk_write *w = new_write(inode, offset, len, is_zeros);
    size_t at = 0;
    for (unsigned i = 0; i < n && !is_zeros; at += iov[i].len, i++)
        if (iov[i].len > 0)
            memcpy(w->data + at, iov[i].data, iov[i].len);

    uint64_t growth = offset + len > inode->current.len ? offset + len - inode->current.len : 0;
    if (disk_inject(disk, SIM_FAULT_WRITE, path)) {
        rc = err_set(e, ERR_IO, "could not write \"%s\" at %llu: injected", path,
                     (unsigned long long)offset);
        w->len = prng_below(&disk->prng, len + 1);
    } else if (disk_inject(disk, SIM_FAULT_FULL, path)) {
        rc = err_set(e, ERR_DISK_FULL, "could not write \"%s\" at %llu: injected", path,
                     (unsigned long long)offset);
        w->len = prng_below(&disk->prng, len + 1);
    } else if (disk->used + growth > disk->capacity) {
        rc = err_set(e, ERR_DISK_FULL,
                     "could not write \"%s\": all %llu bytes of the simulated disk are used", path,
                     (unsigned long long)disk->capacity);
        uint64_t room = disk->used < disk->capacity ? disk->capacity - disk->used : 0;
        /* `growth` includes the gap before a write that begins after the end of the file, so it may exceed `len` */
        uint64_t excess = growth - room;
        w->len = excess < len ? len - (size_t)excess : 0;
    }
    disk_take_time(disk, path, OP_NS + len / BYTES_PER_NS);
    inode->last_offset = offset;
    inode->last_len = w->len;
    inode->written = true;
    if (w->len > 0)
        add_write(inode, w);
    else
        free(w);
    return rc;
}

err_t disk_truncate(struct disk_inode *inode, const char *path, uint64_t size, struct err *e)
{
    err_t rc = disk_begin_effect(inode->disk, "truncate", path, inode->id, size, 0, e);
    if (rc != ERR_OK)
        return rc;
    if (disk_inject(inode->disk, SIM_FAULT_WRITE, path))
        return err_set(e, ERR_IO, "could not truncate \"%s\": injected", path);
    if (size > FILE_BYTES_MAX)
        return err_set(e, ERR_TOO_LARGE, "\"%s\": a simulated file holds at most %d bytes", path,
                       FILE_BYTES_MAX);
    disk_take_time(inode->disk, path, OP_NS);
    struct disk_write *w = new_write(inode, size, /* len */ 0, /* is_zeros */ false);
    w->is_truncate = true;
    add_write(inode, w);
    return ERR_OK;
}

err_t disk_sync(struct disk_inode *inode, const char *path, struct err *e)
{
    struct sim_disk *disk = inode->disk;
    err_t rc = disk_begin_effect(disk, "sync", path, inode->id, inode->current.len, 0, e);
    if (rc != ERR_OK)
        return rc;
    disk_take_time(disk, path, SYNC_NS);
    if (disk->sync_delay_ns > 0 && disk->host.elapsed != NULL)
        disk->host.elapsed(disk->host.user, disk->sync_delay_ns);
    if (disk_inject(disk, SIM_FAULT_LIE, path))
        return ERR_OK;
    if (disk_inject(disk, SIM_FAULT_SYNC, path)) {
        inode->diverged = true;
        disk_drop_unsynced(inode);
        return err_set(e, ERR_IO, "could not sync \"%s\": injected", path);
    }
    list_for_each(at, &inode->unsynced) {
        struct disk_write *w = container_of(at, struct disk_write, link);
        disk_apply_write(inode, &inode->durable, w, 0, w->len);
    }
    disk_drop_unsynced(inode);
    return ERR_OK;
}
