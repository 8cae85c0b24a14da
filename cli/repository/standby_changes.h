/* What a standby must know about changes (backup/change.h), for lua/repository/standby in the folder above. */
#pragma once

#include "base/value.h"

/* Divides changes by ranges of keys, and keeps their order within each. `starts`: the first encoded key of each range,
 * ascending. Sets `ret` to a list with the changes of each range. Those before the first range are left out.
 * `with_records`: { id } of the namespaces whose rows lose their results (node/record.h), by ascending id. */
void standby_changes_group(struct bytes changes, const struct value *starts,
                           const struct value *with_records, struct value *ret);

/* Returns the stamp of the last change that must be of a client; 0: there is none. So expiry, locks and the removal of
 * tombstones do not count, nor does what a timer may have written. `namespaces`: { id, mode, has_timers } by ascending
 * id. The changes of other namespaces do not count. */
uint64_t standby_changes_last_client_write(struct bytes changes, const struct value *namespaces);
