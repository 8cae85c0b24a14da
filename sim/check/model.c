#include "model.h"

#include <assert.h>

#include "base/must.h"

/* ---- Values -------------------------------------------------------------------------------- */

void model_value_map_init(struct model_value_map *value_map, const struct history *h)
{
    size_t texts = h->texts.count + 1;
    *value_map = (struct model_value_map){ .local = must_calloc(texts, sizeof *value_map->local),
                                           .owner = must_calloc(texts, sizeof *value_map->owner) };
}

void model_value_map_free(struct model_value_map *value_map)
{
    free(value_map->local);
    free(value_map->owner);
    *value_map = (struct model_value_map){ 0 };
}

/* Gives the byte string with the id `text` a value number in the current register, unless it has one. Id 0 means no
 * string. */
static void add_value(struct model *m, struct model_value_map *value_map, uint32_t text)
{
    if (text == 0 || value_map->owner[text] == value_map->registers)
        return;
    value_map->owner[text] = value_map->registers;
    value_map->local[text] = m->values++;
}

/* Returns the value number that add_value() gave the id `text` in the current register, or MODEL_UNSEEN if it gave
 * none. In a register with appends, returns the id itself. */
static uint32_t value_of(const struct model *m, const struct model_value_map *value_map,
                         uint32_t text)
{
    if (m->family == MODEL_APPEND)
        return text;
    return value_map->owner[text] == value_map->registers ? value_map->local[text] : MODEL_UNSEEN;
}

/* ---- Building ------------------------------------------------------------------------------ */

/* Returns the kind of a register with these operations. */
static enum model_family family_of(const struct history *h, const uint32_t *numbers, size_t count)
{
    enum model_family family = MODEL_PLAIN;
    for (size_t i = 0; i < count; i++) {
        unsigned kind = h->ops[numbers[i]].kind;
        if (history_is_versioned(kind))
            return MODEL_VERSIONED;
        if (kind == HISTORY_APPEND)
            family = MODEL_APPEND;
        else if (kind == HISTORY_SWAP && family == MODEL_PLAIN)
            family = MODEL_SWAP;
    }
    return family;
}

void model_make_undetermined(struct model_op *op)
{
    op->ret = MODEL_NEVER;
    op->outcome = HISTORY_UNDETERMINED;
    op->has_version = op->absent = false;
    op->version = 0;
    op->saw = MODEL_NONE;
}

/* Converts operation `number` of the history to one of the model. */
static struct model_op op_of(const struct model *m, const struct model_value_map *value_map,
                             const struct history_op *from, uint32_t number)
{
    struct model_op op = {
        .call = from->call,
        .ret = from->ret,
        .expected = from->expected,
        .version = from->version,
        .number = number,
        .value = from->value != 0 ? value_of(m, value_map, from->value) : MODEL_ABSENT,
        .wanted = from->wanted != 0 ? value_of(m, value_map, from->wanted) : MODEL_NONE,
        .saw = from->saw != 0 ? value_of(m, value_map, from->saw) : MODEL_NONE,
        .kind = from->kind,
        .outcome = from->outcome,
        .conditional = from->conditional,
        .has_version = from->has_version,
        .absent = from->absent
    };
    if (!history_is_answered(from->outcome))
        model_make_undetermined(&op);
    return op;
}

/* Identical writes have these properties in common. They may differ in their times, and in whether they were
 * answered. */
struct write_identity {
    uint64_t expected, version;
    uint32_t value, wanted;
    uint32_t bits;  /* kind, conditional, has_version */
    uint32_t first; /* first operation with these properties; not compared */
};

static struct write_identity write_identity_of(const struct model_op *op, uint32_t i)
{
    unsigned bits = op->kind | (unsigned)op->conditional << 8 | (unsigned)op->has_version << 9;
    return (struct write_identity){ .expected = op->expected,
                                    .version = op->version,
                                    .value = op->value,
                                    .wanted = op->wanted,
                                    .bits = bits,
                                    .first = i };
}

/* Sets `first_identical` of every operation: the first write that equals it, or itself. */
static void find_identical_writes(struct model *m)
{
    struct map seen;
    struct write_identity *all = must_calloc(m->count, sizeof *all);
    map_init(&seen, /* seed */ 1);
    for (uint32_t i = 0; i < m->count; i++) {
        struct model_op *op = &m->ops[i];
        op->first_identical = i;
        if (model_is_read(op))
            continue;
        all[i] = write_identity_of(op, i);
        /* the key is all fields before `first` */
        struct bytes key = bytes_from(&all[i], offsetof(struct write_identity, first));
        const struct write_identity *before = map_get(&seen, key);
        if (before != NULL)
            op->first_identical = before->first;
        else
            must(map_put(&seen, key, &all[i], NULL));
    }
    map_free(&seen);
    free(all);
}

/* What is known about a value of a versioned register. */
struct origin {
    uint32_t writers; /* number of writes of this value */
    bool seen;        /* a read returned this value together with a version */
    /* The version that such a read returned. It is used only if the value has one writer. Which read does not matter:
     * if two of them return different versions, the history is not linearizable anyway. */
    uint64_t version;
};

/* Finds the versions that undetermined writes made. If the value of such a write was read, and no other operation
 * writes this value, then the write took effect and made the version that the read returned. */
static void infer_versions(struct model *m)
{
    if (m->family != MODEL_VERSIONED)
        return;
    struct origin *origins = must_calloc(m->values, sizeof *origins);
    for (size_t i = 0; i < m->count; i++) {
        struct model_op *op = &m->ops[i];
        if (!model_is_read(op))
            origins[op->value].writers++;
        else if (op->saw != MODEL_NONE && op->has_version)
            origins[op->saw].seen = true, origins[op->saw].version = op->version;
    }
    for (size_t i = 0; i < m->count; i++) {
        struct model_op *op = &m->ops[i];
        const struct origin *o = &origins[op->value];
        if (op->outcome != HISTORY_UNDETERMINED || model_is_read(op))
            continue;
        op->has_version = o->seen && o->writers == 1;
        op->version = op->has_version ? o->version : 0;
    }
    free(origins);
}

void model_build(struct model *m, const struct history *h, const uint32_t *numbers, size_t count,
                 struct model_value_map *value_map)
{
    *m = (struct model){ .family = family_of(h, numbers, count),
                         .ops = must_calloc(count, sizeof *m->ops),
                         .values = MODEL_UNSEEN + 1,
                         .texts = &h->texts };
    texts_init(&m->appended);
    value_map->registers++; /* from now on, the values of earlier registers are invalid */
    for (size_t i = 0; i < count; i++) {
        /* only values that an answer shows or a swap expects get a number of their own */
        add_value(m, value_map, h->ops[numbers[i]].saw);
        add_value(m, value_map, h->ops[numbers[i]].wanted);
    }
    for (size_t i = 0; i < count; i++)
        if (h->ops[numbers[i]].outcome != HISTORY_FAILED)
            m->ops[m->count++] = op_of(m, value_map, &h->ops[numbers[i]], numbers[i]);
    infer_versions(m);
    find_identical_writes(m);
}

void model_with_ops(struct model *m, const struct model *from, struct model_op *ops, size_t count)
{
    *m = *from;
    m->ops = ops;
    m->count = count;
    texts_init(&m->appended);
    infer_versions(m);
    find_identical_writes(m);
}

void model_free(struct model *m)
{
    free(m->ops);
    texts_free(&m->appended);
    *m = (struct model){ 0 };
}

/* ---- Behaviour ----------------------------------------------------------------------------- */

bool model_is_read(const struct model_op *op)
{
    return op->kind == HISTORY_GET || op->kind == HISTORY_CAS_GET ||
           op->outcome == HISTORY_CONFLICT || op->outcome == HISTORY_NOT_FOUND;
}

/* Returns true if the condition of a cas or cas_delete holds. */
static bool condition_holds(const struct model_op *op, struct model_state s)
{
    bool exists = s.value != MODEL_ABSENT;
    if (op->kind == HISTORY_CAS)
        return op->expected == 0 ? !exists : exists && s.version == op->expected;
    return exists && (!op->conditional || s.version == op->expected);
}

/* Returns true if the answer fits state `s`. A value or version that the answer does not have fits every state. */
static bool matches_answer(const struct model_op *op, struct model_state s)
{
    return (op->saw == MODEL_NONE || op->saw == s.value) &&
           (!op->has_version || op->version == s.version);
}

/* model_accepts() for a register with versions. */
static bool accepts_versioned(const struct model_op *op, struct model_state s)
{
    bool exists = s.value != MODEL_ABSENT;
    switch (op->outcome) {
    case HISTORY_CONFLICT:
        if (op->kind == HISTORY_CAS_DELETE && !exists)
            return false; /* the outcome would be NOT_FOUND */
        return !condition_holds(op, s) && matches_answer(op, s) &&
               (!op->has_version || op->absent == !exists);
    case HISTORY_NOT_FOUND:
        return !exists && matches_answer(op, s);
    default: /* OK or UNDETERMINED */
        if (op->kind == HISTORY_CAS_GET)
            return exists && matches_answer(op, s);
        return condition_holds(op, s) && (!op->has_version || op->version == s.version + 1);
    }
}

bool model_accepts(const struct model *m, const struct model_op *op, struct model_state s)
{
    if (m->family == MODEL_VERSIONED)
        return accepts_versioned(op, s);
    if (op->kind == HISTORY_GET)
        return s.value == (op->outcome == HISTORY_NOT_FOUND ? MODEL_ABSENT : op->saw);
    if (op->kind != HISTORY_SWAP)
        return true;
    return op->outcome == HISTORY_CONFLICT ? s.value != op->wanted && matches_answer(op, s)
                                           : s.value == op->wanted;
}

static struct bytes text_of(const struct model *m, uint32_t id)
{
    if (id == MODEL_ABSENT)
        return (struct bytes){ 0 };
    return id <= m->texts->count ? texts_get(m->texts, id)
                                 : texts_get(&m->appended, id - m->texts->count);
}

/* Returns the id of the text `front` followed by `back`. Adds the text if it is new. */
static uint32_t append_texts(struct model *m, uint32_t front, uint32_t back)
{
    struct buf whole = { 0 };
    must_append(&whole, text_of(m, front));
    must_append(&whole, text_of(m, back));
    uint32_t id = texts_find(m->texts, buf_bytes(&whole));
    if (id == 0)
        id = m->texts->count + texts_add(&m->appended, buf_bytes(&whole));
    buf_free(&whole);
    return id;
}

struct model_state model_apply(struct model *m, const struct model_op *op, struct model_state s)
{
    assert(!model_is_read(op));
    if (m->family == MODEL_VERSIONED)
        s.version++;
    s.value = op->kind == HISTORY_APPEND ? append_texts(m, s.value, op->value) : op->value;
    return s;
}

/* model_required_state() for a register with versions. */
static bool required_version(const struct model_op *op, uint64_t *ret)
{
    if (op->has_version) {
        /* a write of version v needs version v - 1; v = 0 gives UINT64_MAX, which no register has */
        *ret = model_is_read(op) ? op->version : op->version - 1;
        return true;
    }
    /* Without a version in the answer, only a conditional write needs a known version: the one that it expects. A cas
     * that expects 0 is an exception: it succeeds on an absent key, whatever version its tombstone has. */
    bool has_exact_version = op->outcome != HISTORY_CONFLICT && op->outcome != HISTORY_NOT_FOUND &&
                             ((op->kind == HISTORY_CAS && op->expected > 0) ||
                              (op->kind == HISTORY_CAS_DELETE && op->conditional));
    if (has_exact_version)
        *ret = op->expected;
    return has_exact_version;
}

bool model_required_state(const struct model *m, const struct model_op *op, uint64_t *ret)
{
    if (m->family == MODEL_VERSIONED)
        return required_version(op, ret);
    if (m->family == MODEL_APPEND)
        return false;
    uint32_t value = op->saw;
    if (op->kind == HISTORY_GET && op->outcome == HISTORY_NOT_FOUND)
        value = MODEL_ABSENT;
    if (op->kind == HISTORY_SWAP && op->outcome != HISTORY_CONFLICT)
        value = op->wanted;
    *ret = value;
    return value != MODEL_NONE;
}

uint32_t model_written_value(const struct model *m, const struct model_op *op)
{
    if (model_is_read(op) || m->family == MODEL_APPEND || m->family == MODEL_VERSIONED)
        return MODEL_NONE;
    return op->value;
}
