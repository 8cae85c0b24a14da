/* The rows of a region are in several parts of the engine. Each part is a range of keys in one family.
 *
 *   range              [start, end)                         and, if start is empty, the rows of the system:
 *   default, cas       start ........ end
 *   meta               't' start .... 't' end               "" ... 't'    'u' ...
 *   system                                                  all rows
 *   sessions           region, client ...                   (by region id: see sessions.h)
 *   history            start ........ end                   (escaped: see layout.h)
 *
 * The parts are sorted by family and key. Exports and digests use this order. */
#pragma once

#include "storage/engine.h"
#include "storage/rows.h"

enum { RANGE_PARTS = 9 };

struct range_part {
    enum engine_family family;
    struct bytes start, end; /* end.data NULL: unbounded */
};

struct range {
    /* The memory to which the bounds of the parts point:  't' start | 't' end | region id | region id + 1.
     * With the prefix 't', the keys bound the tombstones. The two ids bound the deduplication records. */
    struct buf keys;
    struct buf history; /* the bounds of the last part */
    unsigned count;
    unsigned tombstones;                  /* index of their part */
    struct range_part parts[RANGE_PARTS]; /* the first two: `default` and `cas` */
};

/* Computes the parts of a range. The caller frees `ret`. ERR_NOMEM. */
MUST_USE err_t range_init(struct range *ret, const struct storage_range *from, struct err *e);
/* The same for user keys of one namespace. `end` empty: up to its end. */
void range_of_keys(struct range *ret, uint32_t ns, struct bytes start, struct bytes end);
void range_free(struct range *range); /* {0} is allowed */
/* Returns true if the key lies in one of the parts. It does not check whether a row with this key exists. */
bool range_holds(const struct range *range, enum engine_family family, struct bytes key);
/* Returns true if the part has the values, tombstones or history of clients' keys. Only such parts get large. */
bool range_part_is_bulk(const struct range_part *part);
