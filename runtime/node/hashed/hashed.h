/* Requests for keys of hash namespaces ("hash:64"). A hash spreads their keys over buckets, so that ascending keys load
 * all regions evenly.
 *
 *   kv handlers --> kv_backend --strong--> region
 *                              --hash--> slot u16 | key: the key that regions and logs know
 *                                          | get     --> region
 *                                          | write   --> a part for each region, on the store that leads it
 *                                          '-- scan  --> fan_out.h: pages of all buckets, merged in key order
 *
 * Clients send plain keys to any node. If a request names a region, that is ignored: the client has looked it up by
 * the plain key, without the bucket. Regions, logs and snapshots treat the rows like those of a strong namespace. A
 * bucket may be divided among regions: with a shard function between its slots (base/slots.h), else anywhere.
 *
 * The operations are those of region/region.h, with the same promise: `done` is called exactly once, perhaps before the
 * function returns. */
#pragma once

#include "net/rpc.h"
#include "region/region.h"
#include "buckets/sharding.h"

struct node;
struct node_hashed;

/* A hash namespace may have fewer buckets than an assertion namespace, because each page of a scan reads them all. */
enum { HASHED_BUCKETS_MAX = 4096, HASHED_BUCKETS_DEFAULT = 64 };
enum { HASHED_KEY_MAX = COMMAND_KEY_MAX - SLOTS_NUMBER_SIZE };

/* Reads the number of buckets from the mode of a namespace, such as "hash:64". False: it is not such a mode, or the
 * number of its slots is not from 1 to HASHED_BUCKETS_MAX. */
bool node_hashed_mode(const char *mode, uint32_t *buckets);

struct node_hashed *node_hashed_new(struct node *n);
/* Ends all requests that wait for other stores or for their next attempt. What the regions of this store have begun is
 * still completed. NULL is allowed, here and in node_hashed_free(). */
void node_hashed_stop(struct node_hashed *h);
void node_hashed_free(struct node_hashed *h); /* no operation may be running */

/* How the keys of a namespace are spread. */
struct hashed_layout {
    struct slots slots;              /* {0}: it is not known to be a hash namespace */
    struct shard_function *function; /* NULL: a hash of the whole key chooses the bucket */
};
/* Returns how the keys of a namespace are spread over its buckets. */
struct hashed_layout node_hashed_layout(const struct node_hashed *h, uint32_t ns);
/* Returns the number of buckets of a namespace; 0: it is no hash namespace, or not known here. */
uint32_t node_hashed_buckets(const struct node_hashed *h, uint32_t ns);
/* Checks a shard function: node_sharding_check(). */
void node_hashed_check(struct node_hashed *h, struct node_sharding_check *c);
/* Returns true if one of the commands is for a hash namespace. */
bool node_hashed_has_any(const struct node_hashed *h, const struct region_write *w);
/* For a namespace without a shard function: encodes a key as regions have it, as namespace, bucket and key. A key that
 * is longer than HASHED_KEY_MAX is cut off. */
struct bytes node_hashed_encode(uint32_t ns, uint32_t buckets, struct bytes key,
                                uint8_t to[4 + COMMAND_KEY_MAX]);

/* Runs commands for any namespaces except eventual ones. The commands for one region are one log entry. Each has
 * its own result, and a conflict does not undo the others. UNDETERMINED: some may be done and others not. */
void node_hashed_write(struct node_hashed *h, struct region_write *w);
/* Like node_hashed_write(), but for rows of a backup, whose keys already begin with their buckets. */
void node_hashed_write_rows(struct node_hashed *h, struct region_write *w);
/* Returns the result of command `i`, valid inside `done` if `w->rc` is OK. NULL: `w` was given neither to
 * node_hashed_write() nor to node_hashed_write_rows(). */
const struct storage_result *node_hashed_result(const struct node_hashed *h,
                                                const struct region_write *w, uint32_t i);
void node_hashed_get(struct node_hashed *h, struct region_read *q);
void node_hashed_scan(struct node_hashed *h, struct region_scan *s);

/* Returns the highest stamp in the responses of other stores to scans of this node. */
uint64_t node_hashed_scan_hlc(const struct node_hashed *h);

/* Returns the handler for scans that come from other stores: it reads the buckets whose regions this store leads. */
struct net_handler node_hashed_handler(struct node_hashed *h);
