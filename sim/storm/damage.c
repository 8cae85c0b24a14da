/* Faults of received snapshots. A store keeps the file of a snapshot until the rows are durable in its engine, and a
 * start after a crash needs it again. Before such a start the file may be damaged, or impossible to open for a while.
 *
 * A region survives the loss of rows only on a minority of its voters. So a run damages files on one store only,
 * the "fragile" store (storm_draw.damaged_store). In such a run all regions keep STORM_VOTERS_MIN voters (change.c),
 * and no other store is lost (lose.c). A file that cannot be opened for a while loses no rows, so that may hit any
 * store. */
#include "storm_int.h"

#define DIRECTORY "/store/snap"

enum { FILES_MAX = 32, PATH_BYTES = 64, FAILED_OPENS_MAX = 20 };

struct files {
    char paths[FILES_MAX][PATH_BYTES];
    unsigned count;
};

/* Called for each file of the directory: adds its path to `user`, if there is room. */
static err_t add_file(void *user, const char *name, bool is_dir)
{
    struct files *files = user;
    if (!is_dir && files->count < FILES_MAX)
        snprintf(files->paths[files->count++], PATH_BYTES, DIRECTORY "/%s", name);
    return ERR_OK;
}

/* Damages the file in a random way, unless it is empty. */
static void damage_file(struct storm_machine *m, const char *path)
{
    enum { ALL_ZEROS, ENDS_IN_ZEROS, CUT, EMPTY, FLIPPED, MISSING, KINDS };
    static const char *const names[KINDS] = {
        [ALL_ZEROS] = "is all zeros", [ENDS_IN_ZEROS] = "ends in zeros", [CUT] = "is cut",
        [EMPTY] = "is empty",         [FLIPPED] = "has a wrong bit",     [MISSING] = "is missing",
    };
    struct storm *s = m->storm;
    uint64_t size = 0;
    bool is_dir;
    if (env_stat(m->env, path, &is_dir, &size, NULL) != ERR_OK || size == 0)
        return;
    uint64_t kind = storm_random(s, 0, KINDS - 1);
    uint64_t at = kind == EMPTY ? 0 : storm_random(s, 0, size - 1);
    uint64_t sectors = (size + SIM_SECTOR - 1) / SIM_SECTOR; /* a disk loses whole sectors */
    err_t rc = kind == ALL_ZEROS       ? sim_disk_zero_bytes(m->disk, path, 0, sectors * SIM_SECTOR)
               : kind == ENDS_IN_ZEROS ? sim_disk_zero_bytes(m->disk, path, at, size - at)
               : kind == FLIPPED       ? sim_disk_flip_bit(m->disk, path, at, at % 8)
               : kind == MISSING       ? sim_disk_remove_name(m->disk, path)
                                       : sim_disk_truncate_file(m->disk, path, at);
    if (rc != ERR_OK)
        storm_fail(s, "store %u: %s could not be damaged: %s", (unsigned)m->id, path, err_name(rc));
    storm_trace(s, "fault", "s%u: %s %s", (unsigned)m->id, path, names[kind]);
    s->result->counts.damaged_snapshots++;
    m->files.faulty = m->files.damaged = true;
    m->files.removed = m->files.removed || kind == MISSING;
}

/* Makes some of the next attempts to open a snapshot file fail for lack of descriptors. The attempts before number
 * `first` succeed, so that one snapshot may be installed while another one waits. */
static void delay_files(struct storm_machine *m, uint64_t first)
{
    struct storm *s = m->storm;
    uint64_t count = storm_random_scaled(s, 1, FAILED_OPENS_MAX);
    for (uint64_t i = 0; i < count; i++)
        sim_disk_plan_fault(m->disk, SIM_FAULT_DESCRIPTOR, DIRECTORY "/", first + i);
    storm_trace(s, "fault", "s%u cannot open snapshot files: attempts %u to %u fail",
                (unsigned)m->id, (unsigned)first, (unsigned)(first + count - 1));
    s->result->counts.delayed_snapshots++;
    m->files.faulty = true;
}

void storm_damage_snapshots(struct storm_machine *m)
{
    struct storm *s = m->storm;
    struct files files = { .count = 0 };
    err_t rc = env_dir_list(m->env, DIRECTORY, add_file, &files, NULL);
    m->files.exist = files.count > 0 || m->files.removed || (rc != ERR_OK && rc != ERR_NOT_FOUND);
    if (!m->files.exist) {
        m->files.faulty = m->files.damaged = false;
        sim_disk_cancel_faults(
            m->disk); /* what delay_files() has left would hinder a later start */
    }
    if (s->draw.damaged_store == 0 || s->calm || rc != ERR_OK || files.count == 0)
        return;
    if (m->files_wait) {
        delay_files(m, /* first */ 1);
        return;
    }
    for (unsigned i = 0; i < files.count && m->id == s->draw.damaged_store; i++)
        if (storm_chance(s, s->draw.damage_ppm))
            damage_file(m, files.paths[i]);
    if (storm_chance(s, 25 * PERCENT))
        delay_files(m, storm_random_scaled(s, 1, 8));
}
