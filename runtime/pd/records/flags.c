#include "pd/flags.h"

#include <math.h>
#include <stdlib.h>

#include "base/quotes.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/nearest.h"
#include "base/units.h"
#include "codec.h"
#include "pd_int.h"

#define WEIGHT_MIN 0.001
#define WEIGHT_MAX 1000.0
enum { MAINTENANCE_DAYS_MAX = 30 };

/* ---- Names and values --------------------------------------------------------------------- */

/* Converts an entry of a map to a flag. Its name must be usable as `store.flags.NAME` in Lua. */
static err_t make_flag(struct bytes name, const struct value *v, struct pd_flag *ret, struct err *e)
{
    struct pd_flag f = { 0 };
    if (name.len > 0 && name.len < sizeof f.name)
        memcpy(f.name, name.data, name.len);
    if (f.name[0] < 'a' || strspn(f.name, "abcdefghijklmnopqrstuvwxyz0123456789_") != name.len)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "\"%s\" is not a name for a flag: use at most %zu small letters, digits and "
                       "underscores, and begin with a letter",
                       f.name[0] != '\0' && pd_codec_is_printable(name) ? f.name : "...",
                       sizeof f.name - 1);
    if (v->kind == VALUE_BOOL) {
        f.kind = PD_FLAG_BOOLEAN;
        f.boolean = v->boolean;
    } else if ((v->kind == VALUE_NUMBER && isfinite(v->number)) ||
               (v->kind == VALUE_U64 && v->u64 <= UINT64_C(1) << 53)) {
        f.kind = PD_FLAG_NUMBER;
        f.number = v->kind == VALUE_U64 ? (double)v->u64 : v->number;
    } else if (v->kind == VALUE_BYTES && v->bytes.len < sizeof f.text &&
               pd_codec_is_printable(buf_bytes(&v->bytes))) {
        f.kind = PD_FLAG_TEXT;
        if (v->bytes.len > 0)
            memcpy(f.text, v->bytes.data, v->bytes.len);
    } else {
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "%s must be true, false, a number, or a printable text of at most %zu bytes",
                       f.name, sizeof f.text - 1);
    }
    *ret = f;
    return ERR_OK;
}

static bool is_removal(const struct pd_flag *f)
{
    return f->kind == PD_FLAG_TEXT && f->text[0] == '\0';
}

/* Refuses a misspelt built-in name, which would otherwise become a flag without effect. */
static err_t check_spelling(const char *name, struct err *e)
{
    static const char *const built_in[] = { "leaders", "weight", "maintenance" };
    for (size_t i = 0; i < sizeof built_in / sizeof *built_in; i++) {
        size_t edits = nearest_distance(name, built_in[i]);
        if (name[0] == built_in[i][0] && edits > 0 && edits <= strlen(built_in[i]) / 4)
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "there is no flag %s; did you mean %s? A flag of your own needs a less "
                           "similar name",
                           name, built_in[i]);
    }
    return ERR_OK;
}

/* Checks a weight. Converts a text, because the command line sends 2.0 and .5 as they are spelt. */
static err_t check_weight(struct pd_flag *f, struct err *e)
{
    char *end = f->text;
    double weight = f->kind == PD_FLAG_TEXT ? strtod(f->text, &end) : f->number;
    if (*end != '\0' || !(weight >= WEIGHT_MIN && weight <= WEIGHT_MAX))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "weight must be a number from %g to %g; the default is 1. To empty a store, "
                       "drain it",
                       WEIGHT_MIN, WEIGHT_MAX);
    f->kind = PD_FLAG_NUMBER;
    f->number = weight;
    return ERR_OK;
}

/* Begins, extends or shortens maintenance. False, 0 and an empty text end it. */
static err_t set_maintenance(const struct pd *pd, struct pd_flags *flags, const struct pd_flag *f,
                             struct err *e)
{
    uint64_t ns = 0;
    bool ends = !f->boolean && f->number == 0 && f->text[0] == '\0';
    if (!ends &&
        (units_parse_ns(f->text, &ns, e) != ERR_OK || ns > MS * 86400000 * MAINTENANCE_DAYS_MAX))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "maintenance must be a duration such as 90m or 2h, at most %dd; false ends it",
            MAINTENANCE_DAYS_MAX);
    flags->maintenance_end_ms = ns > 0 ? pd_now_ms(pd) + ns / MS : 0;
    return ERR_OK;
}

/* ---- Changes ------------------------------------------------------------------------------ */

/* Adds, replaces or removes a flag. */
static err_t put_flag(struct pd_flags *flags, const struct pd_flag *f, struct err *e)
{
    size_t at = 0;
    while (at < flags->count && strcmp(flags->items[at].name, f->name) < 0)
        at++;
    struct pd_flag *slot = flags->items + at;
    if (at < flags->count && strcmp(slot->name, f->name) == 0)
        memmove(slot, slot + 1, (--flags->count - at) * sizeof *slot);
    if (is_removal(f))
        return ERR_OK;
    if (flags->count == PD_FLAGS_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "a store has at most %d flags: unset another one before you set %s",
                       PD_FLAGS_MAX, f->name);
    memmove(slot + 1, slot, (flags->count++ - at) * sizeof *slot);
    *slot = *f;
    return ERR_OK;
}

static err_t apply_change(const struct pd *pd, struct pd_flags *flags, struct bytes name,
                          const struct value *v, struct err *e)
{
    struct pd_flag f = { 0 };
    err_t rc = make_flag(name, v, &f, e);
    if (rc == ERR_OK)
        rc = check_spelling(f.name, e);
    if (rc != ERR_OK)
        return rc;
    if (quotes_are_typographic(f.text))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "%s has a typographic quote or a no-break space, and rules would not match it: remove that",
            f.name);
    if (strcmp(f.name, "maintenance") == 0)
        return set_maintenance(pd, flags, &f, e);
    if (!is_removal(&f) && strcmp(f.name, "weight") == 0)
        rc = check_weight(&f, e);
    if (!is_removal(&f) && strcmp(f.name, "leaders") == 0 && f.kind != PD_FLAG_BOOLEAN)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "leaders must be true or false");
    return rc == ERR_OK ? put_flag(flags, &f, e) : rc;
}

err_t pd_flags_set(struct pd *pd, uint64_t store, const struct value *changes, struct value *ret,
                   struct err *e)
{
    err_t rc = pd_check_leader(pd, e);
    if (rc != ERR_OK)
        return rc;
    struct pd_store_status *s = pd_stores_find(&pd->stores, store);
    if (s == NULL)
        return err_set(e, ERR_NOT_FOUND, "there is no store %llu", (unsigned long long)store);
    if (s->store.gateway || s->store.desired_state == PD_STORE_REMOVED)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu %s, so it has no flags",
                       (unsigned long long)store,
                       s->store.gateway ? "is a gateway" : "was removed");
    if (changes == NULL || changes->kind != VALUE_MAP || changes->count == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "flags must have names and values, such as weight=2");
    struct pd_flags flags = s->flags;
    for (size_t i = 0; rc == ERR_OK && i < changes->count; i++)
        rc = apply_change(pd, &flags, buf_bytes(&changes->keys[i]), &changes->items[i], e);
    if (rc != ERR_OK)
        return rc;
    s->flags = flags;
    s->has_new_flags = true;
    s->saved = false;
    logger_info(pd->log, "the flags of a store have changed", logger_u64("store", store));
    pd_schedule_save(pd);
    struct pd_store_view view = { 0 };
    pd_flags_view(pd, &flags, &view);
    pd_flags_describe(&view, ret);
    return ERR_OK;
}

/* ---- Views -------------------------------------------------------------------------------- */

void pd_flags_view(const struct pd *pd, const struct pd_flags *flags, struct pd_store_view *view)
{
    uint64_t end = flags->maintenance_end_ms, now = end != 0 ? pd_now_ms(pd) : 0;
    view->maintenance_ms = end > now ? end - now : 0;
    view->flags = flags->items;
    view->flag_count = flags->count;
    for (size_t i = 0; i < flags->count; i++)
        if (strcmp(flags->items[i].name, "leaders") == 0)
            view->no_leaders = !flags->items[i].boolean;
}

static void put_map(const struct pd_flag *flags, size_t count, struct value *ret)
{
    value_put_map(ret);
    for (const struct pd_flag *f = flags; count > 0; count--, f++)
        if (f->kind == PD_FLAG_BOOLEAN)
            value_set_bool(ret, f->name, f->boolean);
        else if (f->kind == PD_FLAG_NUMBER)
            value_set_number(ret, f->name, f->number);
        else
            value_set_text(ret, f->name, f->text);
}

void pd_flags_describe(const struct pd_store_view *store, struct value *ret)
{
    struct value *flags = value_set(ret, "flags");
    put_map(store->flags, store->flag_count, flags);
    if (store->maintenance_ms > 0)
        value_set_bool(flags, "maintenance", true);
    value_set_number(ret, "maintenance_ms", (double)store->maintenance_ms);
}

/* ---- The row ------------------------------------------------------------------------------ */

void pd_flags_pack(const struct pd_flags *flags, struct buf *out)
{
    struct value map = { 0 };
    put_map(flags->items, flags->count, &map);
    if (flags->count > 0)
        must(value_pack(&map, out));
    value_put_nil(&map);
}

err_t pd_flags_unpack(struct bytes packed, struct pd_flags *flags, struct err *e)
{
    struct value *map = NULL;
    struct pd_flag f = { 0 };
    if (packed.len == 0)
        return ERR_OK;
    err_t rc = value_unpack(packed, &map, e);
    if (rc == ERR_OK && map->kind != VALUE_MAP)
        rc = err_set(e, ERR_CORRUPTION, "they are not a map");
    for (size_t i = 0; rc == ERR_OK && i < map->count; i++) {
        rc = make_flag(buf_bytes(&map->keys[i]), &map->items[i], &f, e);
        if (rc == ERR_OK)
            rc = put_flag(flags, &f, e);
    }
    value_free(map);
    return rc == ERR_OK ? rc : err_wrap(e, ERR_CORRUPTION, "could not read the flags of a store");
}
