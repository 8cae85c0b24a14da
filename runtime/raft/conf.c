/* Computes configuration changes. conf_simple(), conf_enter_joint() and conf_leave_joint() change a copy (struct work).
 * They store it in `ret` only if it is valid. */
#include "conf.h"

#include <string.h>

#include "base/codec.h"

/* The configuration that is being changed. `added`: mask of the members that are new. */
struct work {
    struct raft_conf c;
    uint16_t added;
};

int conf_find(const struct raft_conf *c, raft_id id)
{
    for (unsigned i = 0; i < c->n; i++)
        if (c->id[i] == id)
            return (int)i;
    return -1;
}

bool conf_in(const struct raft_conf *c, uint16_t set, raft_id id)
{
    int place = conf_find(c, id);
    return place >= 0 && (set & conf_bit((unsigned)place)) != 0;
}

const char *raft_conf_why_invalid(const struct raft_conf *c)
{
    if (c->n > RAFT_MAX_PEERS)
        return "too many members";
    uint16_t all = (uint16_t)((1u << c->n) - 1);
    for (unsigned i = 0; i < c->n; i++)
        if (c->id[i] == RAFT_NONE || (i > 0 && c->id[i] <= c->id[i - 1]))
            return "ids are not ascending";
    if ((c->voters | c->outgoing | c->learners | c->learners_next) & ~all)
        return "a voter or learner set refers to an unknown member";
    if ((c->voters | c->outgoing | c->learners) != all)
        return "a member is in no set";
    if (c->learners & (c->voters | c->outgoing))
        return "a learner is a voter too";
    if (c->learners_next & ~c->outgoing || c->learners_next & c->voters)
        return "a member of learners_next is not an outgoing voter";
    if (!conf_joint(c) && (c->learners_next != 0 || c->auto_leave))
        return "learners_next or auto_leave is set in a non-joint config";
    return NULL;
}

/* A member's place is its index in raft_conf.id, and its bit in the masks. insert_place() inserts a 0 bit at `place`,
 * and shifts the higher bits up. remove_place() deletes that bit, and shifts the higher bits down. */
static uint16_t insert_place(uint16_t mask, unsigned place)
{
    uint16_t below = (uint16_t)(conf_bit(place) - 1);
    return (uint16_t)((mask & below) | (uint32_t)(mask & ~below) << 1);
}

static uint16_t remove_place(uint16_t mask, unsigned place)
{
    uint16_t below = (uint16_t)(conf_bit(place) - 1);
    return (uint16_t)((mask & below) | ((mask >> 1) & ~below));
}

/* Applies `move`, which is insert_place() or remove_place(), to all masks. */
static void shift_masks(struct work *w, unsigned place, uint16_t (*move)(uint16_t, unsigned))
{
    w->c.voters = move(w->c.voters, place);
    w->c.outgoing = move(w->c.outgoing, place);
    w->c.learners = move(w->c.learners, place);
    w->c.learners_next = move(w->c.learners_next, place);
    w->added = move(w->added, place);
}

/* Returns the index of member `id` in w->c.id, and adds the member if it is new. -1: the configuration is full. */
static int find_or_add(struct work *w, raft_id id)
{
    int found = conf_find(&w->c, id);
    if (found >= 0)
        return found;
    if (w->c.n == RAFT_MAX_PEERS)
        return -1;
    unsigned place = 0;
    while (place < w->c.n && w->c.id[place] < id)
        place++;
    memmove(w->c.id + place + 1, w->c.id + place, (w->c.n - place) * sizeof w->c.id[0]);
    w->c.id[place] = id;
    w->c.n++;
    shift_masks(w, place, insert_place);
    w->added |= conf_bit(place);
    return (int)place;
}

/* Removes the member at `place` from the list and from all sets. */
static void work_drop(struct work *w, unsigned place)
{
    memmove(w->c.id + place, w->c.id + place + 1, (w->c.n - place - 1u) * sizeof w->c.id[0]);
    w->c.n--;
    shift_masks(w, place, remove_place);
}

static const char *work_make_voter(struct work *w, raft_id id)
{
    int place = find_or_add(w, id);
    if (place < 0)
        return "too many members";
    uint16_t bit = conf_bit((unsigned)place);
    w->c.voters |= bit;
    w->c.learners &= (uint16_t)~bit;
    w->c.learners_next &= (uint16_t)~bit;
    return NULL;
}

/* Makes the member a learner. A voter of the outgoing (old) configuration becomes a learner only when the joint state
 * is left; until then it counts as a voter. */
static const char *work_make_learner(struct work *w, raft_id id)
{
    int place = find_or_add(w, id);
    if (place < 0)
        return "too many members";
    uint16_t bit = conf_bit((unsigned)place);
    w->c.voters &= (uint16_t)~bit;
    w->c.learners &= (uint16_t)~bit;
    if (w->c.outgoing & bit)
        w->c.learners_next |= bit;
    else
        w->c.learners |= bit;
    return NULL;
}

/* Removes the member. An outgoing voter stays in the configuration, and in the set `outgoing`, until the joint state is
 * left. */
static void work_remove(struct work *w, raft_id id)
{
    int place = conf_find(&w->c, id);
    if (place < 0)
        return;
    uint16_t bit = conf_bit((unsigned)place);
    w->c.voters &= (uint16_t)~bit;
    w->c.learners &= (uint16_t)~bit;
    w->c.learners_next &= (uint16_t)~bit;
    if (!(w->c.outgoing & bit))
        work_drop(w, (unsigned)place);
}

/* Makes the changes in order. Returns NULL, or why the configuration does not allow them (static text). */
static const char *work_apply_changes(struct work *w, const struct raft_cc_one *change, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const char *why = NULL;
        if (change[i].id == RAFT_NONE)
            continue;
        switch (change[i].kind) {
        case RAFT_CC_VOTER:
            why = work_make_voter(w, change[i].id);
            break;
        case RAFT_CC_LEARNER:
            why = work_make_learner(w, change[i].id);
            break;
        case RAFT_CC_REMOVE:
            work_remove(w, change[i].id);
            break;
        case RAFT_CC_UPDATE:
            break;
        }
        if (why != NULL)
            return why;
    }
    return w->c.voters == 0 ? "removed all voters" : NULL;
}

/* Copies a valid configuration to `ret`, and the mask of its new members to `added`. Returns NULL, or why the
 * configuration is not valid (static text). */
static const char *store_if_valid(const struct work *w, struct raft_conf *ret, uint16_t *added)
{
    const char *why = raft_conf_why_invalid(&w->c);
    if (why != NULL)
        return why;
    *ret = w->c;
    if (added != NULL)
        *added = w->added;
    return NULL;
}

/* Returns how many members are voters in only one of the two configurations. */
static unsigned count_changed_voters(const struct raft_conf *a, const struct raft_conf *b)
{
    unsigned n = 0;
    for (unsigned i = 0; i < a->n; i++)
        n += (a->voters & conf_bit(i)) && !conf_in(b, b->voters, a->id[i]);
    for (unsigned i = 0; i < b->n; i++)
        n += (b->voters & conf_bit(i)) && !conf_in(a, a->voters, b->id[i]);
    return n;
}

const char *conf_simple(const struct raft_conf *c, const struct raft_cc_one *change, unsigned n,
                        struct raft_conf *ret, uint16_t *added)
{
    struct work w = { .c = *c };
    if (conf_joint(c))
        return "can't apply simple config change in joint config";
    const char *why = work_apply_changes(&w, change, n);
    if (why != NULL)
        return why;
    if (count_changed_voters(c, &w.c) > 1)
        return "more than one voter changed without entering joint config";
    return store_if_valid(&w, ret, added);
}

const char *conf_enter_joint(const struct raft_conf *c, bool auto_leave,
                             const struct raft_cc_one *change, unsigned n, struct raft_conf *ret,
                             uint16_t *added)
{
    struct work w = { .c = *c };
    if (conf_joint(c))
        return "config is already joint";
    if (c->voters == 0)
        return "can't make a zero-voter config joint";
    w.c.outgoing = c->voters;
    const char *why = work_apply_changes(&w, change, n);
    if (why != NULL)
        return why;
    w.c.auto_leave = auto_leave;
    return store_if_valid(&w, ret, added);
}

const char *conf_leave_joint(const struct raft_conf *c, struct raft_conf *ret, uint16_t *added)
{
    struct work w = { .c = *c };
    if (!conf_joint(c))
        return "can't leave a non-joint config";
    w.c.learners |= w.c.learners_next;
    w.c.learners_next = w.c.outgoing = 0;
    w.c.auto_leave = false;
    /* Drops the members that were only outgoing voters. Goes backwards, because a drop shifts the later members. */
    for (unsigned place = w.c.n; place > 0; place--)
        if (!((w.c.voters | w.c.learners) & conf_bit(place - 1)))
            work_drop(&w, place - 1);
    return store_if_valid(&w, ret, added);
}

bool conf_leaves(const struct raft_cc *cc)
{
    return cc->n == 0 && cc->transition == RAFT_CC_AUTO;
}

const char *conf_apply(const struct raft_conf *c, const struct raft_cc *cc, struct raft_conf *ret,
                       uint16_t *added)
{
    if (conf_leaves(cc))
        return conf_leave_joint(c, ret, added);
    /* A single change needs no joint state, unless `cc` requires one. */
    if (cc->transition != RAFT_CC_AUTO || cc->n > 1)
        return conf_enter_joint(c, /* auto_leave */ cc->transition != RAFT_CC_EXPLICIT, cc->change,
                                cc->n, ret, added);
    return conf_simple(c, cc->change, cc->n, ret, added);
}

const char *raft_conf_after(const struct raft_conf *conf, const struct raft_cc *cc,
                            struct raft_conf *ret)
{
    return conf_apply(conf, cc, ret, NULL);
}

/*   | version u8 = 1 | transition u8 | n u8 | n times: kind u8, id u64 | data that the caller appends |
 *
 * Little-endian. An empty payload means: leave the joint state. */
size_t raft_cc_encode(const struct raft_cc *cc, uint8_t out[RAFT_CC_BYTES_MAX])
{
    if (conf_leaves(cc))
        return 0;
    uint8_t *at = out;
    put_u8(&at, /* version */ 1);
    put_u8(&at, (uint8_t)cc->transition);
    put_u8(&at, cc->n);
    for (unsigned i = 0; i < cc->n; i++) {
        put_u8(&at, (uint8_t)cc->change[i].kind);
        put_u64(&at, cc->change[i].id);
    }
    return (size_t)(at - out);
}

err_t raft_cc_decode(const void *data, size_t len, struct raft_cc *ret)
{
    struct bytes in = { data, len };
    struct raft_cc cc = { .n = 0 };
    uint8_t version, transition;
    if (len == 0) {
        *ret = cc;
        return ERR_OK;
    }
    if (!take_u8(&in, &version) || version != 1 || !take_u8(&in, &transition) ||
        transition > RAFT_CC_EXPLICIT || !take_u8(&in, &cc.n) || cc.n > RAFT_MAX_PEERS)
        return ERR_CORRUPTION;
    cc.transition = (enum raft_cc_transition)transition;
    for (unsigned i = 0; i < cc.n; i++) {
        uint8_t kind;
        if (!take_u8(&in, &kind) || kind > RAFT_CC_UPDATE || !take_u64(&in, &cc.change[i].id))
            return ERR_CORRUPTION;
        cc.change[i].kind = (enum raft_cc_kind)kind;
    }
    *ret = cc;
    return ERR_OK;
}
