#include "base/tally.h"

#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"

void tally_init(struct tally *t, uint64_t seed, uint64_t now)
{
    *t = (struct tally){ .marked = { now, now } };
    map_init(&t->rows, seed);
}

void tally_free(struct tally *t)
{
    map_for_each(entry, &t->rows)
        free(entry->value);
    map_free(&t->rows);
}

struct tally_row *tally_find(struct tally *t, uint64_t id)
{
    t->last = map_get_u64(&t->rows, id);
    if (t->last == NULL && t->rows.count < TALLY_ROWS_MAX) {
        t->last = must_calloc(1, sizeof *t->last);
        t->last->id = id;
        must(map_put_u64(&t->rows, id, t->last, NULL));
    }
    return t->last != NULL ? t->last : &t->spare;
}

void tally_tick(struct tally *t, uint64_t now)
{
    if (now - t->marked[1] < TALLY_MARK_S * SECOND)
        return;
    struct map old = t->rows;
    uint32_t idle_s_max = old.count < TALLY_ROWS_MAX ? TALLY_IDLE_S : 0;
    *t = (struct tally){ .marked = { t->marked[1], now } };
    map_init(&t->rows, old.seed);
    map_for_each(entry, &old) {
        struct tally_row *row = entry->value;
        bool is_idle = memcmp(row->marks[1], row->totals, sizeof row->totals) == 0;
        row->idle_s = is_idle ? row->idle_s + TALLY_MARK_S : 0;
        memcpy(row->marks[0], row->marks[1], sizeof row->totals);
        memcpy(row->marks[1], row->totals, sizeof row->totals);
        if (row->idle_s > idle_s_max)
            free(row);
        else
            must(map_put_u64(&t->rows, row->id, row, NULL));
    }
    map_free(&old);
}

double tally_per_s(const struct tally *t, const struct tally_row *row, enum tally_count what,
                   uint64_t now)
{
    double seconds = (double)(now - t->marked[0]) / SECOND;
    return (double)(row->totals[what] - row->marks[0][what]) / (seconds > 1 ? seconds : 1);
}
