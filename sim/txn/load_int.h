/* Shared by the clients and the watchers. */
#pragma once

#include <inttypes.h>
#include <stdio.h>

#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/txn_wire.h"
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
