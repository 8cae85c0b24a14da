#include "pd/align.h"

#include "base/codec.h"
#include "pd/version.h"
#include "pd_int.h"

enum { SLOT_PREFIX = 4 + SLOTS_NUMBER_SIZE }; /* bytes of a key's namespace and slot */

static struct bytes start_of_slot(uint32_t ns, uint32_t slot, uint8_t room[SLOT_PREFIX])
{
    return slots_encode_key(ns, slot, BYTES(""), room);
}

void pd_align_split(struct pd *pd, const struct storage_namespace *ns, struct bytes region_start,
                    struct buf *key,
                    bool (*has_key)(void *user, struct bytes region_start, struct bytes key),
                    void *user)
{
    uint8_t room[SLOT_PREFIX];
    if (key->len <= SLOT_PREFIX || !mode_kind_has_buckets(ns->mode.kind))
        return;
    struct slots slots = ns->mode.slots;
    /* the key's slot, and the slots [first, next) of its bucket */
    uint32_t slot = load_u16_be(key->data + 4), first = slot >> slots.bits << slots.bits,
             next = first + (1u << slots.bits);
    if (bytes_compare(start_of_slot(ns->id, first, room), region_start) > 0)
        slot = first;
    else if (next < slots_count(slots) &&
             has_key(user, region_start, start_of_slot(ns->id, next, room)))
        slot = next; /* the region begins in this bucket, and has the next one too */
    else if (ns->mode.kind == MODE_HASH && ns->function.len == 0 &&
             pd_version_with_gateways(pd) >= PD_VERSION_DIVIDED_BUCKETS)
        return;
    else if (slot + 1 < next && bytes_compare(start_of_slot(ns->id, slot, room), region_start) <= 0)
        slot++; /* the region has no slot before this one */
    key->len = start_of_slot(ns->id, slot, key->data).len;
}

static void copy_mode(void *user, const struct storage_namespace *ns)
{
    struct storage_namespace *wanted = user;
    if (ns->id == wanted->id)
        wanted->mode = ns->mode;
}

struct slots pd_namespace_slots(struct pd *pd, uint32_t id)
{
    struct storage_namespace wanted = { .id = id };
    pd->system.each_namespace(pd->system.self, copy_mode, &wanted);
    return wanted.mode.slots;
}

void pd_align_hold(struct pd *pd, uint64_t region_id)
{
    struct pd_region *r = pd_regions_find(&pd->regions, region_id);
    if (r != NULL)
        pd_regions_note_admin_move(&pd->regions, r, env_now(pd->env));
}
