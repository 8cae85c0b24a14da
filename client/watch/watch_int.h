/* What the library's own watches can ask for. */
#pragma once

#include "flotilla/watch.h"

/* A flag of flotilla_watch_open(): `awaits_release` of proto/txnpb.proto. */
enum { CLIENT_WATCH_RELEASE = 1 << 16 };
