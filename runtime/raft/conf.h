/* Computes the configuration after a configuration change (thesis 4.3). Sets of members are bit masks:
 * bit i stands for the member `id[i]`, and i is called the member's place. */
#pragma once

#include "raft/raft.h"

static inline uint16_t conf_bit(unsigned place)
{
    return (uint16_t)(1u << place);
}
/* Returns the index of `id` in `c->id`; -1: not a member. */
int conf_find(const struct raft_conf *c, raft_id id);
/* True if `id` is in `set`, which is one of the masks of `c`. */
bool conf_in(const struct raft_conf *c, uint16_t set, raft_id id);
static inline bool conf_joint(const struct raft_conf *c)
{
    return c->outgoing != 0;
}

/* The next four functions compute the configuration after a change. They fill `ret` and return NULL, or change nothing
 * and return why the change is refused (static text). `added` (may be NULL) gets the mask of the added members.
 *
 * conf_simple() uses no joint state, so it refuses to change more than one voter. */
const char *conf_simple(const struct raft_conf *c, const struct raft_cc_one *change, unsigned n,
                        struct raft_conf *ret, uint16_t *added);
const char *conf_enter_joint(const struct raft_conf *c, bool auto_leave,
                             const struct raft_cc_one *change, unsigned n, struct raft_conf *ret,
                             uint16_t *added);
const char *conf_leave_joint(const struct raft_conf *c, struct raft_conf *ret, uint16_t *added);
/* Makes the change `cc` with one of the three functions above. */
const char *conf_apply(const struct raft_conf *c, const struct raft_cc *cc, struct raft_conf *ret,
                       uint16_t *added);
/* True if `cc` is the change that leaves a joint configuration. */
bool conf_leaves(const struct raft_cc *cc);
