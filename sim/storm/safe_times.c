#include "sim_storm/safe_times.h"

#include <inttypes.h>

struct check {
    struct region_store *const *stores;
    unsigned count;
    struct err *error;
    err_t rc;
};

static void compare_with_leader(void *user, const struct region_info *leader)
{
    struct check *c = user;
    for (unsigned i = 0; leader->leads && i < c->count; i++) {
        struct region_info its;
        if (c->stores[i] == NULL ||
            region_safe_stamp(c->stores[i], leader->id) < leader->applied_hlc ||
            region_info(c->stores[i], leader->id, &its) != ERR_OK)
            continue;
        if (!its.damaged && its.version == leader->version && its.applied < leader->applied &&
            its.applied_hlc < leader->applied_hlc)
            c->rc =
                err_set(c->error, ERR_INTERNAL,
                        "the safe time of region %" PRIu64 " on store %u covers the stamp %" PRIu64
                        ", whose entry it has not applied",
                        its.id, i + 1, leader->applied_hlc);
    }
}

err_t safe_times_check(struct region_store *const *stores, unsigned count, struct err *e)
{
    struct check c = { stores, count, e, ERR_OK };
    for (unsigned i = 0; i < count; i++)
        if (stores[i] != NULL)
            region_each(stores[i], compare_with_leader, &c);
    return c.rc;
}
