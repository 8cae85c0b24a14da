/* An administrator changes what the placement driver stores: flags of stores, join tokens, revoked certificates,
 * decisions. The PD leader at the end must have every change that was acknowledged.
 *
 *   unknown --added--> present --its removal is requested--> unknown --removed--> absent
 *
 * Each setting has a name of its own, and is added and removed only once, so a late request undoes no later one.
 * Pauses of the policies are numbered: it must have the last acknowledged one, or a later one.
 * Now and then the administrator also compacts a store, which must change no row that the other loads check. */
#include "side_int.h"

#include <string.h>

#include "command.h"
#include "pd/pause.h"
#include "pd/pd.h"
#include "pd/revoked.h"
#include "pd/tokens.h"

enum { SETTINGS_MAX = 200, FLAGS_MAX = 8 };

struct setting {
    enum kind { TOKEN, REVOCATION, DECISION, FLAG, KINDS } kind;
    enum state { UNKNOWN, PRESENT, ABSENT } state;
    char name[16];
    uint64_t store; /* of a flag */
    uint64_t id;    /* of a decision */
};

struct settings {
    struct side_load load;
    struct setting all[SETTINGS_MAX];
    unsigned count, flags;
    struct sim_command *command; /* NULL: none runs */
    struct setting *changed;     /* by the command; NULL: none */
    enum state wanted;
    struct setting pause;     /* the last one; its name is its reason */
    struct setting confirmed; /* the last pause that was acknowledged */
    unsigned pauses;
};

static struct settings *settings_of(struct side_load *load)
{
    return container_of(load, struct settings, load);
}

static struct pd_revocation revocation_of(const struct setting *x)
{
    struct pd_revocation r = { .time_ms = 1 };
    snprintf(r.name, sizeof r.name, "%s", x->name);
    return r;
}

/* Adds or removes a token or a revocation. Their commands need TLS, so this calls the placement driver as they do. */
static err_t change(struct pd *pd, const struct setting *x, enum state wanted)
{
    struct digest hash = digest_of(BYTES(x->name));
    struct pd_revocation r = revocation_of(x);
    struct pd_token token;
    struct err e = { 0 };
    uint64_t expires_ms;
    if (x->kind == REVOCATION)
        return wanted == PRESENT ? pd_revoke(pd, &r, &e) : pd_unrevoke(pd, &r, &e);
    return wanted == PRESENT ? pd_token_add(pd, &hash, &hash, /* gateway */ false,
                                            /* ttl_ms */ UINT32_MAX, &expires_ms, &e)
                             : pd_token_revoke(pd, pd_token_id(&hash), &token, &e);
}

/* Makes a decision that changes nothing: its proposal names no region, and is refused. */
static err_t decide(struct pd *pd, struct setting *x)
{
    struct err e = { 0 };
    if (pd_propose(pd, &(struct pd_proposal){ .kind = PD_MERGE }, x->name, &e) == ERR_NOT_LEADER)
        return ERR_NOT_LEADER;
    x->id = pd_decision(pd, 0)->id;
    return ERR_OK;
}

/* Also returns true if there are so many newer decisions that this one may have made room for them. */
static bool has_decision(const struct pd *pd, const struct setting *x)
{
    const struct pd_decision *d;
    unsigned newer = 0;
    for (unsigned back = 0; (d = pd_decision(pd, back)) != NULL; back++) {
        if (d->id == x->id)
            return strcmp(d->by, x->name) == 0 && d->proposals[0].rc != ERR_OK;
        newer += d->id > x->id;
    }
    return newer >= PD_DECISIONS_KEPT / 4;
}

/* Starts store.set for the flag `x`, or store.compact if `x` is NULL. */
static void start_store_command(struct settings *s, struct setting *x)
{
    struct value *arguments = value_new(VALUE_MAP);
    uint64_t store = 1 + side_random_node(&s->load); /* refused if a joiner has got another id */
    value_set_u64(arguments, "id", store);
    if (x != NULL) {
        struct value *flags = value_set(arguments, "flags");
        value_put_map(flags);
        value_set_bool(flags, x->name, true);
        x->store = store;
        s->flags++;
    }
    s->changed = x;
    s->command = sim_command_start(s->load.cluster, side_random_node(&s->load),
                                   x != NULL ? "store.set" : "store.compact", arguments);
}

static void poll_command(struct settings *s)
{
    if (s->command == NULL || !sim_command_has_ended(s->command))
        return;
    if (s->changed != NULL && s->command->rc == ERR_OK)
        s->changed->state = s->wanted;
    sim_command_free(s->command);
    s->command = NULL;
}

static void check_pause(struct settings *s, struct pd *pd)
{
    if (s->pause.state == PRESENT)
        s->confirmed = s->pause;
    if (strcmp(pd_pause_get(pd)->reason, s->confirmed.name) < 0)
        side_fail(&s->load, "the pause \"%s\" was acknowledged, and is lost", s->confirmed.name);
    s->load.checked += s->confirmed.state == PRESENT;
}

/* Pauses the policies for some seconds, and perhaps the repairs. */
static void start_pause(struct settings *s)
{
    unsigned node;
    struct pd *pd = side_find_pd(s->load.cluster, &node);
    uint64_t ms = 1000 + prng_below(&s->load.prng, 10000);
    if (s->pause.state == PRESENT)
        s->confirmed = s->pause;
    s->pause.state = UNKNOWN;
    snprintf(s->pause.name, sizeof s->pause.name, "%010u", ++s->pauses);
    if (pd == NULL || pd_pause_set(pd, ms, /* repairs */ ms % 2 == 0, BYTES(s->pause.name),
                                   BYTES("sim"), &(struct err){ 0 }) != ERR_OK)
        return;
    s->changed = &s->pause;
    s->wanted = PRESENT;
    s->command = sim_command_wait_for_pd(s->load.cluster, node);
}

static void act(struct side_load *load)
{
    struct settings *s = settings_of(load);
    struct setting *x = &s->all[prng_below(&load->prng, s->count + 1) % SETTINGS_MAX];
    unsigned node;
    poll_command(s);
    if (s->command != NULL || s->count == SETTINGS_MAX)
        return;
    if (prng_chance(&load->prng, 1, 10)) {
        start_store_command(s, NULL);
        return;
    }
    if (prng_chance(&load->prng, 1, 6)) {
        start_pause(s);
        return;
    }
    s->wanted = x->state == PRESENT && x->kind < DECISION ? ABSENT : PRESENT;
    if (s->wanted == PRESENT) {
        x = &s->all[s->count];
        x->kind = (enum kind)prng_below(&load->prng, s->flags < FLAGS_MAX ? KINDS : FLAG);
        snprintf(x->name, sizeof x->name, "setting%u", s->count++);
    }
    struct pd *pd = side_find_pd(load->cluster, &node);
    if (x->kind == FLAG) {
        start_store_command(s, x);
    } else if (pd != NULL &&
               (x->kind == DECISION ? decide(pd, x) : change(pd, x, s->wanted)) == ERR_OK) {
        x->state = UNKNOWN;
        s->changed = x;
        s->command = sim_command_wait_for_pd(load->cluster, node);
    }
}

static bool has_flag(struct pd *pd, const struct setting *x)
{
    struct pd_view view = { 0 };
    (void)!pd_get_view(pd, &view, &(struct err){ 0 });
    for (const struct pd_store_view *s = view.stores; s < view.stores + view.store_count; s++)
        for (size_t i = 0; s->id == x->store && i < s->flag_count; i++)
            if (strcmp(s->flags[i].name, x->name) == 0)
                return true;
    return false;
}

static void finish(struct side_load *load)
{
    static const char *const kinds[] = { "join token", "revocation", "decision", "flag" };
    struct settings *s = settings_of(load);
    struct pd *pd;
    unsigned node;
    poll_command(s);
    for (unsigned tries = 0; (pd = side_find_pd(load->cluster, &node)) == NULL && tries < 60;
         tries++)
        sim_cluster_run(load->cluster, SECOND);
    if (pd == NULL)
        side_fail(load, "after all faults ended, there is no PD leader");
    else
        check_pause(s, pd);
    for (const struct setting *x = s->all; pd != NULL && x < s->all + s->count; x++) {
        if (x->state == UNKNOWN)
            continue;
        /* the removal fails if there is nothing to remove */
        bool present = x->kind == FLAG       ? has_flag(pd, x)
                       : x->kind == DECISION ? has_decision(pd, x)
                                             : change(pd, x, ABSENT) == ERR_OK;
        if (present != (x->state == PRESENT))
            side_fail(load, "the %s \"%s\" %s", kinds[x->kind], x->name,
                      present ? "was removed, and is back" : "was acknowledged, and is lost");
        load->checked++;
    }
}

static void free_settings(struct side_load *load)
{
    sim_command_free(settings_of(load)->command);
}

const struct side_ops side_settings = { .size = sizeof(struct settings),
                                        .pause_ns = 10 * SECOND,
                                        .act = act,
                                        .finish = finish,
                                        .free = free_settings };
