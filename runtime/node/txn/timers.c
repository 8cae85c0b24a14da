#include "timers.h"

#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "env/marks.h"
#include "region/background.h"

enum { FULL_PAUSE_MS = 5 }; /* after run_timer has said that too many are running */

static struct txn_timers *owner_of(const struct txn_timers_part *p)
{
    return container_of(p->agenda.agenda, struct txn_timers, agenda);
}

static bool is_full(const struct txn_timers *t)
{
    return t->agenda.timed_bytes >= t->agenda.bytes_max;
}

static void reorder(struct txn_timers *t, struct txn_timers_part *p)
{
    const struct heap_node *first = heap_top(&p->agenda.entries);
    heap_remove(&t->parts, &p->node);
    if (first == NULL)
        return;
    p->node.due = first->due;
    must(heap_push(&t->parts, &p->node));
}

/* Stamps can leap, so it wakes at least as often as the sweeper ticks. */
static void set_wake(struct txn_timers *t, uint64_t now)
{
    const struct heap_node *first = heap_top(&t->parts);
    if (first == NULL || (env_timer_active(&t->wake) && t->wake_at <= first->due))
        return;
    uint64_t ms = first->due > now ? hlc_physical(first->due - now) + 1 : 0;
    uint64_t ms_max = t->txn->limits->sweep.pause_ms / 10;
    t->wake_at = first->due;
    env_timer_start(t->txn->node->env, &t->wake, (ms < ms_max ? ms : ms_max) * MS);
}

/* False: too many of its namespace are running. */
static bool start_first(struct txn_timers *t, struct txn_timers_part *p, uint64_t now)
{
    struct agenda_entry *entry = agenda_due(&p->agenda, now);
    uint64_t again = now + hlc_pack(t->txn->limits->sweep.pause_ms, 0);
    bool is_timer = entry->action != AGENDA_NOTHING;
    if (is_timer && !t->txn->run_timer(t->txn->procedures, p->ns, entry->key))
        return false;
    if (is_timer && !is_full(t)) {
        entry->started = env_now(t->txn->node->env);
        agenda_postpone(entry, again);
    } else if (!is_timer && p->agenda.reading) { /* it must outlast the page */
        txn_put_key(&p->outdated, entry->key);
        agenda_postpone(entry, UINT64_MAX);
    } else {
        if (is_timer)
            spans_note(p->agenda.spans, entry->key, now);
        free(agenda_take(entry));
    }
    reorder(t, p);
    return true;
}

/* False: some are left. */
static bool start_due(struct txn_timers *t, uint64_t now)
{
    uint32_t left = t->txn->limits->call.timers; /* of this turn of the loop */
    struct heap refused = { 0 };                 /* so that other namespaces pass these parts */
    for (struct heap_node *top;
         left > 0 && (top = heap_top(&t->parts)) != NULL && top->due <= now;) {
        if (start_first(t, container_of(top, struct txn_timers_part, node), now))
            left--;
        else
            must(heap_push(&refused, heap_pop(&t->parts)));
    }
    while (refused.count > 0)
        must(heap_push(&t->parts, heap_pop(&refused)));
    heap_free(&refused);
    return t->parts.count == 0 || heap_top(&t->parts)->due > now;
}

static void wake(struct env_timer *timer)
{
    struct txn_timers *t = container_of(timer, struct txn_timers, wake);
    uint64_t now = region_hlc(t->txn->node->regions);
    if (env_rare(t->txn->node->env, ENV_MARK_TIMER_LATE)) {
        t->wake_at = 0;
        env_timer_start(t->txn->node->env, timer, 300 * MS);
        return;
    }
    if (start_due(t, now)) {
        set_wake(t, now);
    } else {
        t->wake_at = 0;
        env_timer_start(t->txn->node->env, timer, FULL_PAUSE_MS * MS);
    }
}

void txn_timers_note(struct txn_timers_part *p, const struct txn_change *key, bool is_found,
                     uint64_t now)
{
    if (key->timer.due == 0 && (is_found || (p->agenda.keys.count == 0 && !p->agenda.reading)))
        return;
    struct txn_change timer = { .key = key->key,
                                .due = key->timer.due != 0 ? key->timer.due : UINT64_MAX };
    const struct node *n = owner_of(p)->txn->node;
    const struct agenda_entry *old = map_get(&p->agenda.keys, key->key);
    bool has_started = !is_found && old != NULL && old->started != 0;
    if (has_started && key->lock.attempt != 0) /* a run over regions ends only with its lock */
        return;
    if (has_started && timer.due <= now) {
        uint64_t pause = owner_of(p)->worked(n->regions, env_now(n->env) - old->started);
        if (pause >= MS)
            timer.due = region_hlc(n->regions) + hlc_pack(pause / MS, 0);
    }
    (is_found ? agenda_found : agenda_changed)(&p->agenda, &timer, now);
    reorder(owner_of(p), p);
    set_wake(owner_of(p), now);
}

void txn_timers_end_page(struct txn_timers_part *p)
{
    p->agenda.reading = false;
    for (struct bytes keys = buf_bytes(&p->outdated), key; txn_take_key(&keys, &key);) {
        struct agenda_entry *entry = map_get(&p->agenda.keys, key);
        if (entry != NULL && entry->action == AGENDA_NOTHING)
            free(agenda_take(entry));
    }
    buf_free(&p->outdated);
    reorder(owner_of(p), p);
}

bool txn_timers_have_room_for_page(const struct txn_timers_part *p, uint64_t now)
{
    return !is_full(owner_of(p)) || agenda_due(&p->agenda, now) == NULL;
}

void txn_timers_part_init(struct txn_timers_part *p, struct txn_timers *t, uint32_t ns,
                          struct spans *spans)
{
    *p = (struct txn_timers_part){ .ns = ns };
    agenda_part_init(&p->agenda, &t->agenda, spans);
}

void txn_timers_part_free(struct txn_timers_part *p)
{
    struct txn_timers *t = owner_of(p);
    heap_remove(&t->parts, &p->node);
    agenda_part_free(&p->agenda);
    buf_free(&p->outdated);
    if (t->parts.count == 0)
        env_timer_stop(t->txn->node->env, &t->wake);
}

void txn_timers_init(struct txn_timers *t, struct node_txn *txn, uint64_t seed)
{
    *t = (struct txn_timers){ .txn = txn, .wake.fire = wake, .worked = region_background_worked };
    agenda_init(&t->agenda, seed, txn->limits->sweep.agenda_bytes, txn->limits->sweep.soon_ms);
    t->agenda.lead_ms = t->agenda.soon_ms / 4; /* so that a scan does not make a timer late */
}

void txn_timers_free(struct txn_timers *t)
{
    agenda_free(&t->agenda);
    heap_free(&t->parts);
}
