/* A capture: what the PD leader knows of the cluster, as JSON Lines. docs/reference/policy-preview.md lists the fields.
 *
 *   capture   namespace ...   store ...   file ...   layout, load ...   region ...   end    the `type` of each line
 *
 * A region's line has only its start key, which never changes. So the lines cover all keys exactly once, although
 * regions split and merge while the pages are read. replay.h reads them. */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

struct pd;

enum { PD_CAPTURE_VERSION = 1 };

/* Returns an empty line of this type, for pd_capture_put(). */
struct value *pd_capture_line(const char *type);
/* Appends a line to `out`, and frees it. */
void pd_capture_put(struct value *line, struct buf *out);

/* Appends bytes that change when a store joins, or another session of a PD leader begins. */
void pd_capture_basis(const struct pd *pd, struct buf *out);
/* Only for the PD leader. Completes `head`, the first line, appends it, frees it, and appends the namespaces and
 * stores. False: the PD leader is too new to know the cluster, and nothing is appended. */
bool pd_capture_begin(struct pd *pd, struct value *head, struct buf *out);
/* Only for the PD leader. Appends a page of regions: those that `cursor`, a map, has not passed yet. Advances the
 * cursor, which is empty at first. True: the last line is appended too. */
bool pd_capture_regions(struct pd *pd, struct value *cursor, struct buf *out);

/* For the history of the load: appends a line `layout`; begins a line `load`; adds an item to its `ranges`. */
void pd_capture_layout(const struct pd_view *view, struct buf *out);
struct value *pd_capture_load(const struct pd_view *view);
void pd_capture_add_range(struct value *list, const struct pd_region_view *sum, size_t regions);
