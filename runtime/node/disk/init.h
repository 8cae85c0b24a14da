/* The rest of init.c is declared in node.h. */
#pragma once

#include "node/node.h"
#include "storage/store.h"

/* Derives the storage layer's config from the node's. */
struct storage_config node_storage_config(const struct node_options *o);
/* Makes a directory and its missing parents, durably. */
MUST_USE err_t node_init_make_directories(struct env *env, const char *path, struct err *e);
