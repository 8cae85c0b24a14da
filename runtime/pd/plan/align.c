#include "pd/align.h"

#include "base/codec.h"
#include "model/late_slots.h"
#include "pd_int.h"

enum { SLOT_PREFIX = 4 + SLOTS_NUMBER_SIZE }; /* bytes of a key's namespace and slot */

static struct bytes start_of_slot(uint32_t ns, uint32_t slot, uint8_t room[SLOT_PREFIX])
{
    return slots_encode_key(ns, slot, BYTES(""), room);
}

/* Returns true if a rule for the key's namespace says where its buckets may be divided. */
static bool has_split_rule(const struct pd_rules *rules, struct bytes key)
{
    if (rules == NULL)
        return false;
    size_t segment = pd_rules_find(rules, key);
    for (size_t i = 0; i < rules->count; i++) {
        const struct pd_rule *r = &rules->items[i];
        if (pd_rules_cover(rules, r, segment, segment + 1) &&
            value_get_bool(r->fields, "divides", false))
            return true;
    }
    return false;
}

/* Moves a key inside a bucket to the start of its late slot, or of the next one if the region has none before. */
static void align_to_late_slot(const struct storage_namespace *ns, struct bytes region_start,
                               struct buf *key)
{
    uint8_t *mark = &key->data[SLOT_PREFIX];
    uint8_t last = (uint8_t)(LATE_SLOTS_MARK + (1u << late_slots_bits(&ns->mode)) - 1);
    key->len = LATE_SLOTS_KEY_SIZE;
    *mark = *mark <= LATE_SLOTS_MARK ? LATE_SLOTS_MARK + 1 : *mark < last ? *mark : last;
    if (*mark < last && bytes_compare(buf_bytes(key), region_start) <= 0)
        ++*mark;
}

/* Aligns a key inside a bucket without slots. False: the bucket cannot be divided. */
static bool align_in_bucket(struct pd *pd, const struct storage_namespace *ns,
                            struct bytes region_start, struct buf *key)
{
    if (ns->mode.kind == MODE_HASH)
        return ns->function.len == 0 || has_split_rule(pd->rules.table, buf_bytes(key));
    if (late_slots_bits(&ns->mode) == 0)
        return false;
    align_to_late_slot(ns, region_start, key);
    return true;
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
    else if (slots.bits == 0 && align_in_bucket(pd, ns, region_start, key))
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
