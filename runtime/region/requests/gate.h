/* A gate between the queues of writes and the log. A higher layer decides which writes pass.
 *
 * The store asks just before it gives a write its stamp. So once the gate is closed, no write that it refuses
 * gets a stamp, however long it has been queued: the store's clock is then an upper bound for all such writes. */
#pragma once

#include "region/region.h"

struct region_gate {
    bool (*is_closed)(void *user); /* called once for each turn that has writes */
    /* Called only while the gate is closed. An error, with its text in w->error, ends the write. */
    err_t (*check)(void *user, struct region_write *w);
    /* Called only while the disk is full. True: writes may use half of storage.disk_reserve_percent. */
    bool (*opens_reserve)(void *user);
    /* Called before a replica with an empty log campaigns. False: it waits. */
    bool (*may_found)(void *user);
    /* Called for each write of a versioned key, with the version in its region's epoch. Returns the leap of its command
     * (storage/command.h); 0: none. */
    uint32_t (*leap)(void *user, uint32_t ns, uint64_t version);
    /* Called for each entry. True: its steps and clears are placed (storage/command.h). */
    bool (*places)(void *user);
    /* Called only while a disk is short. False: some stores may not know the flag by which a step saves room. */
    bool (*may_save_room)(void *user);
    void *user;
};
void region_store_set_gate(struct region_store *rs, struct region_gate gate);
