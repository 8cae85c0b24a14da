/* A *tour* is one program that has a new namespace to itself. It calls the functions of libflotilla with random
 * options, and so knows each result exactly. It ends at the first error that a fault explains.
 *
 *   side_tours.c   runs one tour after the other     tour_keys.c   gets, puts, batches and scans, in any mode
 *   tour_txn.c     the rest of the mode txn          tour_assertions.c */
#pragma once

#include "client/fiber.h"
#include "flotilla/snapshot.h"
#include "flotilla/txn.h"
#include "library.h"
#include "side_int.h"

enum { TOUR_KEYS = 12 };
extern const struct flotilla_bytes tour_keys[TOUR_KEYS]; /* sorted */
#define TOUR_LIFE_MS (UINT64_C(100) * 86400000)          /* far more than any clock is wrong */

struct tour_cell {
    bool found;
    int64_t number;   /* the value */
    uint64_t version; /* 0: not known */
    uint64_t lives;   /* the time to live, in TOUR_LIFE_MS; 0: none */
};

struct tour {
    struct side_load *load;
    struct flotilla *db;
    struct flotilla_error error;
    const char *mode;
    uint32_t ns;
    bool is_txn, is_calm, has_ended;
    unsigned steps; /* that are left */
    struct tour_cell raw[TOUR_KEYS], versioned[TOUR_KEYS];
    char text[24]; /* of tour_value() */
};

/* A random range, and what a scan of it must show. */
struct tour_range {
    struct flotilla_range range;
    uint8_t room[FLOTILLA_KEY_MAX];
    bool reverse;
    unsigned shown[TOUR_KEYS], count;
    uint32_t covered; /* a bit for each key up to where the scan ends, also for absent ones */
};

uint32_t tour_draw(struct tour *t, uint32_t count);
/* Counts a step. False: the tour is over. */
bool tour_goes_on(struct tour *t);
#define TOUR_EXPECT(t, holds) tour_expect(t, holds, __func__, #holds)
void tour_expect(struct tour *t, bool holds, const char *where, const char *what);
/* Returns true if the code is the expected one, and the tour goes on. */
#define TOUR_GETS(t, code, expected) tour_gets(t, code, expected, __func__)
#define TOUR_OK(t, code)             TOUR_GETS(t, code, FLOTILLA_OK)
bool tour_gets(struct tour *t, int code, int expected, const char *where);

/* Runs a function with flotilla_task_start(), as bindings do, and waits. */
#define TOUR_TASK(t, function, ...)                                                                \
    tour_task(t, function, (struct flotilla_argument[]){ __VA_ARGS__ },                            \
              sizeof((struct flotilla_argument[]){ __VA_ARGS__ }) /                                \
                  sizeof(struct flotilla_argument))
#define POINTER(p) ((struct flotilla_argument){ .pointer = (void *)(uintptr_t)(p) })
#define NUMBER(n)  ((struct flotilla_argument){ .number = (uint64_t)(n) })
#define STRING(b)  ((struct flotilla_argument){ (void *)(uintptr_t)(b).data, (b).len })
struct flotilla_completion tour_task(struct tour *t, const char *function,
                                     const struct flotilla_argument *arguments, size_t count);

struct flotilla_bytes tour_value(struct tour *t, int64_t number); /* valid until the next call */
bool tour_shows(struct tour *t, const struct tour_cell *cell, bool found,
                struct flotilla_bytes value);
/* Returns TOUR_KEYS for any other key. */
unsigned tour_key_of(struct flotilla_bytes key);
void tour_draw_range(struct tour *t, const struct tour_cell *cells, bool reverse,
                     struct tour_range *ret);
void tour_check_row(struct tour *t, const struct tour_range *r, const struct tour_cell *cells,
                    size_t place, struct flotilla_row row);
/* Reads and closes the scan. */
void tour_check_scan(struct tour *t, const struct tour_range *r, const struct tour_cell *cells,
                     struct flotilla_scan *scan);
void tour_check_ttl(struct tour *t, const struct tour_cell *cell, uint64_t ttl_ms);
/* Checks all that the keys with these bits have, and learns their versions. */
void tour_read_back(struct tour *t, uint32_t keys);
void tour_plain_step(struct tour *t);

void tour_of_keys(struct tour *t);
void tour_of_txn(struct tour *t);
void tour_of_assertions(struct tour *t);
