/* What a start does about damage (damage.h), as one table. Three facts select the case:
 *
 *   the finding   from the files DAMAGED and UNREADABLE, or from the engine's error
 *   an order      the file SALVAGE_NOW exists, and counts for this finding (doubt.c)
 *   a bad disk    the file SALVAGED has limits.salvages_max salvages within a day
 *
 * An attempt to open the store first ends an interrupted salvage (salvage.c), and then asks the table:
 *
 *   before it opens the engine --> during a salvage --> when the engine is open
 *   store_damage.c                 salvage.c            doubt.c
 *
 * If the engine or the recovery of the log finds damage, storage_open() makes another attempt with that finding. */
#pragma once

#include "storage/damage.h"
#include "store/store_int.h"

enum start_finding {
    /* Before the engine is opened. The error of the last attempt counts before the file DAMAGED. */
    FOUND_NOTHING,
    FOUND_WRONG_BYTES, /* engine_proves_damage() */
    FOUND_LOSS, /* the engine's files are gone, or it lacks entries that the log has released */
    FOUND_READ_ERROR, /* any other error, which may pass */

    /* During a salvage. An order counts only if it is blank, or is that of storage_order_waiting(). */
    FOUND_NO_ROWS, /* the old engine does not open at all */

    /* When the engine is open, and the file UNREADABLE exists. */
    FOUND_READABLE,
    FOUND_UNREADABLE, /* the read fails again, or its fault is unknown and an order counts for it */
};

enum start_action {
    START_OPENS,
    START_IN_DOUBT, /* the store opens, steps aside, and retries the read */
    START_AGAIN,    /* the next attempt salvages the engine, which must be closed for that */
    START_SALVAGES,
    START_WAITS,    /* for an order: ERR_UNAVAILABLE, and the engine's files stay as they are */
    START_GIVES_UP, /* ERR_DATA_LOSS, and the files stay too */
};

static inline enum start_action start_cases_find(const struct storage *store,
                                                 enum start_finding finding, bool has_order)
{
    /* clang-format off */
    static const enum start_action cases[][2][2] = {
        /*                        no order                            an order
         *                        good disk       bad disk            good disk       bad disk */
        [FOUND_NOTHING]     = { { START_OPENS,    START_OPENS    }, { START_OPENS,    START_OPENS    } },
        [FOUND_WRONG_BYTES] = { { START_SALVAGES, START_GIVES_UP }, { START_SALVAGES, START_GIVES_UP } },
        [FOUND_LOSS]        = { { START_SALVAGES, START_GIVES_UP }, { START_SALVAGES, START_GIVES_UP } },
        [FOUND_READ_ERROR]  = { { START_WAITS,    START_WAITS    }, { START_SALVAGES, START_GIVES_UP } },
        [FOUND_NO_ROWS]     = { { START_WAITS,    START_WAITS    }, { START_SALVAGES, START_SALVAGES } },
        [FOUND_READABLE]    = { { START_OPENS,    START_OPENS    }, { START_OPENS,    START_OPENS    } },
        [FOUND_UNREADABLE]  = { { START_IN_DOUBT, START_IN_DOUBT }, { START_AGAIN,    START_IN_DOUBT } },
    };
    /* clang-format on */
    const char *last_cause;
    bool is_bad_disk = storage_salvages(store, &last_cause) >= store->config.limits.salvages_max;
    return cases[finding][has_order][is_bad_disk];
}
