#pragma once

#include "base/value.h"
#include "proto/txnpb.h"

/* Makes `v` a map with the kind, key, value, version and stamp of a change. It has no key if the event has none. */
void node_put_change(struct value *v, const PbWatchEvent *e);
