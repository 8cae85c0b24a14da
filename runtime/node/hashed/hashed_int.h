/* Shared by the files of hash namespaces. */
#pragma once

#include "buckets/cores.h"
#include "sending/fan_out.h"
#include "hashed.h"
#include "page.h"
#include "node_int.h"

struct node_hashed {
    struct node *node;
    struct node_sharding *sharding;
    struct cores cores;    /* threads that read the pages of scans, and call shard functions */
    struct list under_way; /* the fan_out of each write and scan */
    uint64_t gets;         /* number of gets under way */
    uint64_t scan_hlc;     /* the highest stamp in other stores' responses to scans */
    bool stopped;
};

/* How the keys of a namespace are spread over its buckets. */
struct hashed_layout {
    struct slots slots;              /* {0}: it is not known to be a hash namespace */
    struct shard_function *function; /* NULL: a hash of the whole key chooses the bucket */
};
struct hashed_layout node_hashed_layout(const struct node_hashed *h, uint32_t ns);

/* Encodes a key as its region has it: namespace, slot, key. A longer key than HASHED_KEY_MAX is cut off. */
struct bytes hashed_encode(uint32_t ns, uint16_t slot, struct bytes key,
                           uint8_t to[4 + COMMAND_KEY_MAX]);
/* Handles NET_HASHED_SCAN: another store scans buckets whose regions this store leads. */
void hashed_scan_handle(void *user, const struct node_call *call);
