/* The namespaces as every node caches them. Their rows belong to runtime/storage, and pd_system reads them. */
#include <stdio.h>
#include <stdlib.h>

#include "base/pb.h"
#include "pd/metadata.h"
#include "pd_int.h"

static int compare_ids(const void *a, const void *b)
{
    uint32_t x = ((const struct storage_namespace *)a)->id,
             y = ((const struct storage_namespace *)b)->id;
    return (x > y) - (x < y);
}

const struct storage_namespace *pd_metadata_find_namespace(const struct pd_metadata *m, uint32_t id)
{
    const struct storage_namespace key = { .id = id };
    return m->namespace_count > 0
               ? bsearch(&key, m->namespaces, m->namespace_count, sizeof key, compare_ids)
               : NULL;
}

const struct storage_namespace *pd_metadata_find_namespace_by_name(const struct pd_metadata *m,
                                                                   struct bytes name)
{
    for (size_t i = 0; i < m->namespace_count; i++)
        if (bytes_equal(BYTES(m->namespaces[i].name), name))
            return &m->namespaces[i];
    return NULL;
}

/* ---- The record ----------------------------------------------------------------------------- */

void pd_put_namespace(struct buf *out, uint32_t number, const struct storage_namespace *ns)
{
    struct buf mode = { 0 }, one = { 0 };
    if (mode_put_stored(&ns->mode, ns->function, &mode) != ERR_OK)
        abort(); /* no memory for LAYOUT_MERGE_MODE_MAX bytes */
    pb_append_u64(&one, 1, ns->id);
    pb_append_bytes(&one, 2, BYTES(ns->name));
    pb_append_bytes(&one, 3, buf_bytes(&mode));
    pb_append_u64(&one, 4, ns->restoring);
    pb_append_item(out, number, buf_bytes(&one));
    buf_free(&mode);
    buf_free(&one);
}

/* Reads a stored mode: the name of the mode, and after a newline the Lua text of the merge or shard function, if the
 * namespace has one. Appends the text to `functions`, which must have room for it. */
static void read_mode(struct bytes in, struct buf *functions, struct storage_namespace *ns)
{
    struct bytes function;
    ns->mode = mode_parse_stored(in, &function);
    if (function.len == 0)
        return;
    ns->function = bytes_from(functions->data + functions->len, function.len);
    memcpy(functions->data + functions->len, function.data, function.len);
    functions->len += ns->function.len;
}

static void read_namespace(struct bytes in, struct buf *functions, struct storage_namespace *ns)
{
    struct pb_field f;
    *ns = (struct storage_namespace){ 0 };
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            ns->id = (uint32_t)f.value;
        else if (f.number == 2 && f.type == PB_BYTES)
            snprintf(ns->name, sizeof ns->name, "%.*s", (int)f.bytes.len,
                     (const char *)f.bytes.data);
        else if (f.number == 3 && f.type == PB_BYTES)
            read_mode(f.bytes, functions, ns);
        else if (f.number == 4)
            ns->restoring = f.value != 0;
    }
}

static uint64_t send_namespaces(struct pd *pd, uint64_t known, struct buf *out)
{
    return pd->system.namespaces(pd->system.self, known, PD_RESPONSE_NAMESPACE, out);
}

static void free_cached_namespaces(struct pd_metadata *m)
{
    free(m->namespaces);
    buf_free(&m->functions);
}

static err_t receive_namespaces(struct pd_metadata *m, const struct bytes *items, size_t count,
                                struct err *e)
{
    size_t bytes = 0;
    (void)e;
    /* Counts first: `functions` must not be enlarged later, because the namespaces point into it. */
    for (size_t i = 0; i < count; i++)
        bytes += items[i].len;
    free_cached_namespaces(m);
    m->namespace_count = count;
    m->namespaces = calloc(count, sizeof *m->namespaces);
    if (m->namespaces == NULL || buf_reserve(&m->functions, bytes + 1) == NULL)
        abort(); /* no memory, although namespaces are few and small */
    for (size_t i = 0; i < count; i++)
        read_namespace(items[i], &m->functions, &m->namespaces[i]);
    qsort(m->namespaces, count, sizeof *m->namespaces, compare_ids);
    return ERR_OK;
}

static void put_cached_namespaces(const struct pd_metadata *m, struct buf *out)
{
    for (size_t i = 0; i < m->namespace_count; i++)
        pd_put_namespace(out, PD_RESPONSE_NAMESPACE, &m->namespaces[i]);
}

const struct pd_record pd_namespace_record = {
    .field = PD_RESPONSE_NAMESPACE,
    .send = send_namespaces,
    .receive = receive_namespaces,
    .put_cached = put_cached_namespaces,
    .free_cached = free_cached_namespaces,
};
