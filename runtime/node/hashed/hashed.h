/* Requests for keys of hash namespaces ("hash:64"). A hash spreads their keys over buckets, so that ascending keys load
 * all regions evenly.
 *
 *   kv handlers --> kv_backend --strong--> region
 *                              --hash--> slot u16 | key: the key that regions and logs know
 *                                          | get     --> region
 *                                          | write   --> fan_out.h: a part for each region, on the store that leads it
 *                                          '-- scan  --> fan_out.h: pages of all buckets, merged in key order
 *
 * Clients send plain keys to any node. If a request names a region, that is ignored: the client has looked it up by
 * the plain key, without the bucket. Regions, logs and snapshots treat the rows like those of a strong namespace. A
 * bucket may be divided among regions: with a shard function between its slots (model/slots.h), else anywhere.
 *
 * The operations are those of region/region.h, with the same promise: `done` is called exactly once, perhaps before the
 * function returns. */
#pragma once

#include "net/rpc.h"
#include "region/region.h"
#include "buckets/sharding.h"

struct kv_route;
struct node;
struct node_hashed;

enum { HASHED_KEY_MAX = COMMAND_KEY_MAX - SLOTS_NUMBER_SIZE };

struct node_hashed *node_hashed_new(struct node *n, struct node_sharding *sharding);
/* Ends all requests that wait for other stores or for their next attempt. What the regions of this store have begun is
 * still completed. NULL is allowed, here and in node_hashed_free(). */
void node_hashed_stop(struct node_hashed *h);
void node_hashed_free(struct node_hashed *h); /* no operation may be running */

/* Checks a shard function: node_sharding_check(). */
void node_hashed_check(struct node_hashed *h, struct node_sharding_check *c);
/* For a namespace without a shard function: encodes a key as regions have it, as namespace, bucket and key. A key that
 * is longer than HASHED_KEY_MAX is cut off. */
struct bytes node_hashed_encode(uint32_t ns, uint32_t buckets, struct bytes key,
                                uint8_t to[4 + COMMAND_KEY_MAX]);

/* `self` is the struct node_hashed, here and below (kv/backend.c has these functions in a table). */

/* Runs commands for any namespaces except eventual ones. The commands for one region are one log entry. Each has
 * its own result, and a conflict does not undo the others. UNDETERMINED: some may be done and others not. */
void node_hashed_write(void *self, struct region_write *w);
/* Like node_hashed_write(), but for rows of a backup, whose keys already begin with their buckets. */
void node_hashed_write_rows(struct node_hashed *h, struct region_write *w);
void node_hashed_get(void *self, struct region_read *q);
void node_hashed_scan(void *self, struct region_scan *s);
/* Returns the stamp for the response to a read, which may have seen the writes of all regions. */
uint64_t node_hashed_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key);
/* Finds the route of a key. False: it is not known here, or depends on a shard function. */
bool node_hashed_find_route(void *self, uint32_t ns, struct bytes key, struct kv_route *ret);

/* Returns the highest stamp in the responses of other stores to scans of this node. */
uint64_t node_hashed_scan_hlc(const struct node_hashed *h);
