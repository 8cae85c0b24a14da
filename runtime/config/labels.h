/* Reads the labels of a store from the text in the config: "zone=a,host=r7". */
#pragma once

#include "pd/store_record.h"

/* Sets the labels of `ret`. False: the text is malformed, has too many labels, or one that is too long. */
bool config_labels_read(const char *text, struct pd_store *ret);
/* Returns the value of a label, borrowed from `store`; empty: it has no such label. */
struct bytes config_labels_find(const struct pd_store *store, const char *key);
