/* The bytes of a simulated file, in pages. */
#include "disk_int.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/container.h"
#include "base/must.h"

enum { PAGE = 4096 };

/* Returns how many of the `len` bytes from `offset` on are in the page that contains `offset`. */
static size_t part_in_page(uint64_t offset, size_t len)
{
    size_t rest = PAGE - (size_t)(offset % PAGE);
    return len < rest ? len : rest;
}

static uint8_t *page_for_write(struct disk_pages *p, size_t i)
{
    if (p->pages[i] == NULL)
        p->pages[i] = must_calloc(1, PAGE);
    return p->pages[i];
}

void disk_pages_zero(struct disk_pages *p, uint64_t offset, size_t len)
{
    while (len > 0) {
        size_t n = part_in_page(offset, len), i = (size_t)(offset / PAGE);
        if (n == PAGE) {
            free(p->pages[i]);
            p->pages[i] = NULL;
        } else if (p->pages[i] != NULL) {
            memset(p->pages[i] + offset % PAGE, 0, n);
        }
        offset += n;
        len -= n;
    }
}

static bool pages_contain(const struct disk_pages *p, struct bytes text)
{
    uint8_t window[PAGE + 64]; /* the text may go on in the next page */
    assert(text.len <= sizeof window - PAGE);
    for (uint64_t at = 0; at < p->len; at += PAGE) {
        size_t len = p->len - at < sizeof window ? (size_t)(p->len - at) : sizeof window;
        if (p->pages[at / PAGE] == NULL)
            continue;
        disk_pages_read(p, at, window, len);
        if (memmem(window, len, text.data, text.len) != NULL)
            return true;
    }
    return false;
}

bool sim_disk_contains(struct sim_disk *disk, struct bytes text)
{
    list_for_each(node, &disk->inodes)
        if (pages_contain(&container_of(node, struct disk_inode, link)->current, text))
            return true;
    return false;
}

void disk_pages_resize(struct disk_pages *p, uint64_t len)
{
    size_t page_count = (size_t)((len + PAGE - 1) / PAGE);
    if (len < p->len) /* the bytes after the end must be zeros when the file grows again */
        disk_pages_zero(p, len, (size_t)((p->len + PAGE - 1) / PAGE * PAGE - len));
    if (page_count > p->cap) {
        size_t cap = page_count > 2 * p->cap ? page_count : 2 * p->cap;
        p->pages = must_realloc(p->pages, cap * sizeof *p->pages);
        memset(p->pages + p->cap, 0, (cap - p->cap) * sizeof *p->pages);
        p->cap = cap;
    }
    p->len = len;
}

void disk_pages_write(struct disk_pages *p, uint64_t offset, const uint8_t *from, size_t len)
{
    while (len > 0) {
        size_t n = part_in_page(offset, len);
        memcpy(page_for_write(p, (size_t)(offset / PAGE)) + offset % PAGE, from, n);
        from += n;
        offset += n;
        len -= n;
    }
}

void disk_pages_read(const struct disk_pages *p, uint64_t offset, uint8_t *to, size_t len)
{
    while (len > 0) {
        size_t n = part_in_page(offset, len);
        const uint8_t *page = p->pages[offset / PAGE];
        if (page != NULL)
            memcpy(to, page + offset % PAGE, n);
        else
            memset(to, 0, n);
        to += n;
        offset += n;
        len -= n;
    }
}

void disk_pages_copy(struct disk_pages *to, const struct disk_pages *from)
{
    disk_pages_free(to);
    disk_pages_resize(to, from->len);
    for (size_t i = 0; i < from->cap; i++)
        if (from->pages[i] != NULL)
            memcpy(page_for_write(to, i), from->pages[i], PAGE);
}

void disk_pages_free(struct disk_pages *p)
{
    for (size_t i = 0; i < p->cap; i++)
        free(p->pages[i]);
    free(p->pages);
    *p = (struct disk_pages){ 0 };
}
