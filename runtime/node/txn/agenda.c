#include "agenda.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/u64.h"

enum { LEASE_NAME_HEAD = 12 }; /* namespace and version, before the key */

void agenda_init(struct agenda *a, uint64_t seed, size_t bytes_max, uint32_t soon_ms)
{
    *a = (struct agenda){ .bytes_max = bytes_max, .leased_max = bytes_max, .soon_ms = soon_ms };
    map_init(&a->leases, seed);
    list_init(&a->queue);
}

void agenda_free(struct agenda *a)
{
    map_free_with_values(&a->leases);
    pool_free(&a->lease_counts);
}

void agenda_part_init(struct agenda_part *p, struct agenda *a, struct spans *spans)
{
    *p = (struct agenda_part){ .agenda = a, .spans = spans, .unlisted_due = UINT64_MAX };
    map_init(&p->keys, a->leases.seed);
}

void agenda_part_free(struct agenda_part *p)
{
    for (struct agenda_entry *entry; (entry = agenda_due(p, UINT64_MAX)) != NULL;)
        free(agenda_take(entry));
    map_free(&p->keys);
    heap_free(&p->entries);
}

static struct bytes copy_to(uint8_t **at, struct bytes bytes)
{
    put_bytes(at, bytes);
    return bytes_from(*at - bytes.len, bytes.len);
}

static size_t size_of(const struct agenda_entry *entry)
{
    return sizeof *entry + entry->key.len + entry->lock.primary.len;
}

/* ---- Leases ---- */

static struct bytes name_of(uint32_t ns, struct txn_lease id, uint8_t *room)
{
    uint8_t *at = room;
    put_u32(&at, ns);
    put_u64(&at, id.version);
    put_bytes(&at, id.key);
    return bytes_from(room, LEASE_NAME_HEAD + id.key.len);
}

bool agenda_has_lease(const struct agenda *a, uint32_t ns, struct txn_lease id)
{
    uint8_t room[LEASE_NAME_HEAD + KEYS_LEN_MAX];
    return map_get(&a->leases, name_of(ns, id, room)) != NULL;
}

static struct agenda_lease *lease_of(struct agenda *a, uint32_t ns, struct txn_lease id)
{
    uint8_t room[LEASE_NAME_HEAD + KEYS_LEN_MAX], *at;
    struct bytes name = name_of(ns, id, room);
    struct agenda_lease *lease = map_get(&a->leases, name);
    if (lease != NULL)
        return lease;
    lease = must_malloc(sizeof *lease + name.len);
    at = (uint8_t *)(lease + 1);
    *lease = (struct agenda_lease){ .agenda = a, .ns = ns, .id = id, .name = copy_to(&at, name) };
    lease->id.key.data = lease->name.data + LEASE_NAME_HEAD;
    list_init(&lease->entries);
    list_init(&lease->link);
    list_push_back(&a->queue, &lease->link);
    must(map_put(&a->leases, lease->name, lease, NULL));
    pool_add(&a->lease_counts, ns, 1);
    a->leased_bytes += sizeof *lease + name.len;
    return lease;
}

static void lease_free(struct agenda_lease *lease)
{
    lease->agenda->leased_bytes -= sizeof *lease + lease->name.len;
    pool_add(&lease->agenda->lease_counts, lease->ns, -1);
    map_remove(&lease->agenda->leases, lease->name);
    free(lease);
}

static void leave_lease(struct agenda_entry *entry)
{
    struct agenda *a = entry->part->agenda;
    a->leased_bytes -= size_of(entry);
    a->timed_bytes += size_of(entry);
    list_remove(&entry->link);
    entry->lease = NULL;
}

/* The other half of the memory is for the keys whose turn it is. */
static bool has_many_leased(const struct agenda *a)
{
    return a->leased_bytes > a->leased_max / 2;
}

bool agenda_has_room_for_page(const struct agenda *a)
{
    return a->leased_bytes < a->leased_max;
}

/* A lease without keys is freed only here. So it keeps its place in the queue when its only key is written again. */
struct agenda_lease *agenda_lease_to_read(struct agenda *a, uint64_t time)
{
    list_for_each_safe(node, &a->queue) {
        struct agenda_lease *lease = container_of(node, struct agenda_lease, link);
        if (lease->read_at > time)
            break;
        list_remove(&lease->link);
        if (!list_empty(&lease->entries))
            return lease;
        lease_free(lease);
    }
    return NULL;
}

void agenda_lease_read(struct agenda_lease *lease, bool has_ended, uint64_t again_at)
{
    if (!has_ended && !has_many_leased(lease->agenda)) {
        lease->read_at = again_at;
        list_push_back(&lease->agenda->queue, &lease->link);
        return;
    }
    list_for_each_safe(node, &lease->entries) {
        struct agenda_entry *entry = container_of(node, struct agenda_entry, link);
        leave_lease(entry);
        entry->action = has_ended ? AGENDA_LEASE_ENDED : AGENDA_NOTHING;
        agenda_postpone(entry, 0);
        if (!has_ended)
            spans_note(entry->part->spans, entry->key, /* due */ 0);
    }
    lease_free(lease);
}

/* ---- Entries ---- */

struct agenda_entry *agenda_due(const struct agenda_part *p, uint64_t now)
{
    struct heap_node *top = heap_top(&p->entries);
    return top != NULL && top->due <= now ? container_of(top, struct agenda_entry, node) : NULL;
}

void agenda_postpone(struct agenda_entry *entry, uint64_t due)
{
    heap_remove(&entry->part->entries, &entry->node);
    entry->node.due = due;
    must(heap_push(&entry->part->entries, &entry->node));
}

struct agenda_entry *agenda_take(struct agenda_entry *entry)
{
    struct agenda_part *p = entry->part;
    if (entry->lease != NULL)
        leave_lease(entry);
    p->agenda->timed_bytes -= size_of(entry);
    heap_remove(&p->entries, &entry->node);
    map_remove(&p->keys, entry->key);
    if (p->keys.count == 0) { /* the tables never shrink */
        map_free(&p->keys);
        heap_free(&p->entries);
    }
    return entry;
}

/* The lease of a locked key counts again after its release. */
static bool is_leased(const struct txn_change *key)
{
    return key->lease.key.len > 0 && key->lock.attempt == 0;
}

static struct agenda_entry *add(struct agenda_part *p, const struct txn_change *key)
{
    struct agenda_entry *entry = must_malloc(sizeof *entry + key->key.len + key->lock.primary.len);
    uint8_t *at = (uint8_t *)(entry + 1);
    *entry =
        (struct agenda_entry){ .node.due = key->due,
                               .action = key->lock.attempt != 0 ? AGENDA_RESOLVE : AGENDA_SWEEP,
                               .key = copy_to(&at, key->key),
                               .version = key->version,
                               .lock = key->lock,
                               .part = p };
    entry->lock.primary = copy_to(&at, key->lock.primary);
    must(map_put(&p->keys, entry->key, entry, NULL));
    must(heap_push(&p->entries, &entry->node));
    list_init(&entry->link);
    if (is_leased(key)) {
        entry->lease = lease_of(p->agenda, key->ns, key->lease);
        list_push_back(&entry->lease->entries, &entry->link);
        p->agenda->leased_bytes += size_of(entry);
    } else {
        p->agenda->timed_bytes += size_of(entry);
    }
    return entry;
}

static bool deserves_entry(const struct agenda *a, const struct txn_change *key, uint64_t now)
{
    if (is_leased(key))
        return !has_many_leased(a);
    return key->lock.attempt != 0 ||
           (key->due <= now + hlc_pack(a->soon_ms, 0) && a->timed_bytes < a->bytes_max);
}

uint64_t agenda_lookahead_ms(const struct agenda *a)
{
    uint64_t most = a->soon_ms - a->lead_ms;
    return a->timed_bytes < a->bytes_max ? most - most * a->timed_bytes / a->bytes_max : 0;
}

static void leave_to_scan(struct agenda_part *p, const struct txn_change *key)
{
    uint64_t due = is_leased(key) ? 0 : key->due, lead = hlc_pack(p->agenda->lead_ms, 0);
    if (key->is_unlisted)
        p->unlisted_due = u64_min(p->unlisted_due, due);
    else if (due != UINT64_MAX)
        spans_note(p->spans, key->key, due > lead ? due - lead : 0);
}

void agenda_changed(struct agenda_part *p, const struct txn_change *key, uint64_t now)
{
    struct agenda_entry *old = map_get(&p->keys, key->key);
    if (old != NULL)
        free(agenda_take(old));
    if (deserves_entry(p->agenda, key, now)) {
        add(p, key);
        return;
    }
    leave_to_scan(p, key);
    if (p->reading)
        add(p, &(struct txn_change){ .key = key->key })->action = AGENDA_NOTHING;
}

/* An entry without an action may be older than the scan, which has cleared the key's span. */
void agenda_found(struct agenda_part *p, const struct txn_change *key, uint64_t now)
{
    const struct agenda_entry *old = map_get(&p->keys, key->key);
    if (old == NULL && (key->due <= now || is_leased(key) || deserves_entry(p->agenda, key, now)))
        add(p, key);
    else if (old == NULL || old->action == AGENDA_NOTHING)
        leave_to_scan(p, key);
}
