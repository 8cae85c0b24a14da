/* Gives an engine its first catalog: loads the stored one, or creates it. Flotilla's own nodes do not use this: their
 * placement driver saves the catalog (pd/save.c). */
#pragma once

#include "catalog/catalog.h"
#include "catalog/engine.h"

/* Loads the stored catalog, and applies it to the engine. If there is none yet, first saves the engine's routes as
 * version 1, with ids 1 to n in the order of their start keys. If two nodes do this at once, one saves its routes and
 * the other loads them. `ret` (NULL is allowed) receives the catalog; the caller frees it. */
MUST_USE err_t catalog_ensure(const struct catalog *c, struct catalog_engine *en,
                              struct catalog_snapshot *ret, struct err *e);
