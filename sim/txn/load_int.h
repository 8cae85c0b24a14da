/* Shared by the clients, the watchers and the readers. */
#pragma once

#include <inttypes.h>
#include <stdio.h>

#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "net/method.h"
#include "proto/txnpb.h"
#include "sim_txn/load.h"

#define host_trace(host, ...)                                                                      \
    do {                                                                                           \
        char line[200];                                                                            \
        if ((host)->trace != NULL && snprintf(line, sizeof line, __VA_ARGS__) > 0)                 \
            (host)->trace((host)->self, line);                                                     \
    } while (0)

/* True if the event has the kind, version and value of the state. */
bool sim_txn_is_change(const PbWatchEvent *event, const struct tracker_state *s);

/* True if no node can take this stamp for older than the history, or lack that of the keys [from, to) from it on. */
static inline bool sim_txn_is_in_history(const struct sim_txn_host *host, unsigned from,
                                         unsigned to, uint64_t stamp)
{
    for (unsigned key = from; host->history_cut != NULL && key < to; key++)
        if (stamp <= host->history_cut[key])
            return false;
    return host->clock != NULL && host->history_s != 0 && !host->switches_history &&
           stamp > txn_floor(host->clock(host->self), host->history_s);
}
