/* The sequential specification of a register: which operations it accepts in which state, and what they do.
 *
 *   state    { version, value }                value 0: absent; raw registers stay at version 0
 *   write    accepted in some states, and changes the state          put, cas with the answer ok, ...
 *   read     accepted in some states, and changes nothing            get, cas with the answer conflict, ...
 *
 * The model replaces the bytes of each value by a small number, which is valid only within one register. A value has
 * its own number if some answer showed it or some swap expected it. All other values share the number MODEL_UNSEEN,
 * because no operation can distinguish them. Exception: in a register with appends, the number of a value is the id of
 * its bytes in `struct texts` (texts.h). */
#pragma once

#include "history_int.h"

enum { MODEL_ABSENT = 0, MODEL_UNSEEN = 1 };
#define MODEL_NEVER UINT64_MAX /* later than all times */
#define MODEL_NONE  UINT32_MAX /* no value */

/* Kinds of registers. They decide which shortcuts the search may use (search.c). */
enum model_family {
    MODEL_PLAIN,  /* put, delete, get: a write is accepted in every state */
    MODEL_SWAP,   /* also swap */
    MODEL_APPEND, /* also append, perhaps with swap: the possible states are not known in advance */
    MODEL_VERSIONED, /* every write increases the version by one */
};

struct model_state {
    uint64_t version;
    uint32_t value;
};

struct model_op {
    uint64_t call, ret; /* times; `ret` is MODEL_NEVER if the outcome is unknown */
    uint64_t expected, version;
    uint32_t number;             /* number in the history */
    uint32_t value, wanted, saw; /* `saw`: MODEL_NONE if the answer has no value */
    /* index of the first identical write (struct write_identity in model.c), or its own index */
    uint32_t first_identical;
    uint8_t kind, outcome; /* outcome: UNDETERMINED, OK, CONFLICT or NOT_FOUND */
    /* has_version: also set for an undetermined write if the version can be inferred */
    bool conditional, has_version, absent;
};

struct model {
    enum model_family family;
    struct model_op *ops; /* owned */
    size_t count;
    struct model_state start;
    uint32_t values;           /* number of values; unused in a register with appends */
    const struct texts *texts; /* texts of the history, which must outlive the model */
    struct texts appended;     /* values made by appends; their ids follow those of `texts` */
};

/* Maps the ids of a history's byte strings (texts.h) to the value numbers of the current register. It is allocated once
 * and reused for each register without being cleared: local[id] is valid only if owner[id] equals `registers`. */
struct model_value_map {
    uint32_t *local;    /* for each id: its value number in register owner[id] */
    uint32_t *owner;    /* for each id: number of the last register that has used it */
    uint32_t registers; /* number of the current register; counts from 1 */
};
void model_value_map_init(struct model_value_map *value_map, const struct history *h);
void model_value_map_free(struct model_value_map *value_map);

/* Builds the model of a register. `numbers` are its operations in the history; failed ones are left out. Free the model
 * with model_free(). */
void model_build(struct model *m, const struct history *h, const uint32_t *numbers, size_t count,
                 struct model_value_map *value_map);
/* Builds a copy of `from` with other operations. `m` takes ownership of `ops`. */
void model_with_ops(struct model *m, const struct model *from, struct model_op *ops, size_t count);
void model_free(struct model *m);

/* Returns true if the operation does not change the state. */
bool model_is_read(const struct model_op *op);
/* Returns true if the operation is possible in state `s` with the answer that it got. */
bool model_accepts(const struct model *m, const struct model_op *op, struct model_state s);
/* Returns the state after an accepted write. */
struct model_state model_apply(struct model *m, const struct model_op *op, struct model_state s);

/* Finds the value (in a versioned register: the version) that the register must have before the operation. Sets `*ret`
 * to it and returns true. Returns false if several are possible, and always in a register with appends. */
bool model_required_state(const struct model *m, const struct model_op *op, uint64_t *ret);
/* Returns the value that the operation writes. Returns MODEL_NONE for a read, and for every operation of a register
 * with appends or versions. */
uint32_t model_written_value(const struct model *m, const struct model_op *op);
/* Removes the answer of the operation, so that it may take effect at any time after its call, or never. */
void model_make_undetermined(struct model_op *op);
