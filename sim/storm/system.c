/* The writes to region 1 that the placement driver makes in a node: rows of the system namespace, windows of the
 * timestamp oracle, and namespaces. One write is under way at a time.
 *
 * Half of the batches of rows also raise the row "count" by 1. So at the end this row shows whether an acknowledged
 * batch was lost, or a batch was applied twice. */
#include "storm_int.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "mvcc/mvcc.h"

enum {
    ROWS = 20,         /* rows beside "count" */
    ROWS_OF_BATCH = 3, /* a batch changes at most this many of these rows */
};

struct storm_system_write {
    struct region_write write;
    struct command command;
    struct buf bytes; /* the body of the command */
    struct bytes body;
    struct storm_machine *machine;
    bool raises_count; /* the write adds 1 to the row "count" */
};

/* ---- Results --------------------------------------------------------------------------------- */

/* Records what an acknowledged write has done: storm_system_check() checks that it is not lost. */
static void record_success(struct storm *s, const struct storm_system_write *w)
{
    struct storm_system *sys = &s->system;
    s->result->counts.system_writes++;
    sys->counted += w->raises_count;
    if (w->command.kind == COMMAND_TSO && w->command.window_end_ms > sys->window_end_ms)
        sys->window_end_ms = w->command.window_end_ms;
    if (w->command.kind == COMMAND_NAMESPACE) /* its name is the one that was tried last */
        sys->namespaces[sys->names - 1] = w->command.namespace_id;
}

/* Called when the write has ended: records what it has done, or may have done. */
static void write_done(struct region_write *write)
{
    struct storm_system_write *w = container_of(write, struct storm_system_write, write);
    struct storm *s = w->machine->storm;
    err_t rc = write->rc == ERR_OK ? region_write_result(write, 0)->rc : write->rc;
    if (w->machine->dead || rc == ERR_UNDETERMINED)
        s->system.perhaps_counted += w->raises_count;
    else if (rc == ERR_OK)
        record_success(s, w);
    s->system.write = NULL;
    buf_free(&w->bytes);
    free(w);
}

/* ---- Writes ---------------------------------------------------------------------------------- */

/* Returns the store that leads region 1; NULL: there is none. */
static struct storm_machine *find_leader(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (storm_machine_is_up(&s->machines[i]) &&
            region_leads(s->machines[i].regions, REGION_SYSTEM, NULL))
            return &s->machines[i];
    return NULL;
}

/* Returns the value of the row "count" at `ts`; 0: there is no such row. */
static uint64_t read_count(struct storm_machine *m, uint64_t ts)
{
    const struct mvcc *rows = storage_system(m->storage);
    struct buf value = { 0 };
    struct err e = { 0 };
    uint64_t count = 0;
    if (rows->get_at(rows->self, BYTES("count"), ts, &value, &e) == ERR_OK)
        count = load_u64(value.data);
    buf_free(&value);
    return count;
}

/* Encodes a batch that changes random rows, and often raises the row "count". */
static void make_batch(struct storm *s, struct storm_system_write *w)
{
    static const char filler[64];
    const struct mvcc *rows = storage_system(w->machine->storage);
    struct mvcc_mutation mutations[1 + ROWS_OF_BATCH];
    char keys[ROWS_OF_BATCH][8];
    uint8_t count[8];
    struct err e = { 0 };
    uint64_t last_ts = rows->last_commit_ts(rows->self);
    struct mvcc_batch batch = { .mutations = mutations, .start_ts = last_ts };
    batch.commit_ts = region_hlc(w->machine->regions);
    batch.trims_early = last_ts % 2 == 1;
    /* Sometimes commits up to an hour after the last batch, so that old versions of rows expire and are deleted. The
     * milliseconds of a stamp begin at bit 16. */
    if (storm_chance(s, 30 * PERCENT))
        batch.commit_ts = last_ts + (storm_random(s, 0, 3600 * 1000) << 16);
    w->raises_count = storm_chance(s, 50 * PERCENT);
    if (w->raises_count) {
        store_u64(count, read_count(w->machine, last_ts) + 1);
        mutations[batch.count++] =
            (struct mvcc_mutation){ .key = BYTES("count"), .value = bytes_from(count, 8) };
    }
    for (uint64_t i = storm_random(s, 1, ROWS_OF_BATCH); i > 0; i--) {
        struct mvcc_mutation *m = &mutations[batch.count++];
        snprintf(keys[i - 1], sizeof keys[0], "row%02u", (unsigned)storm_random(s, 0, ROWS - 1));
        *m = (struct mvcc_mutation){ .key = BYTES(keys[i - 1]) };
        m->remove = storm_chance(s, 30 * PERCENT);
        if (!m->remove)
            m->value = bytes_from(filler, storm_random(s, 0, sizeof filler));
    }
    w->command.kind = COMMAND_SYSTEM;
    if (mvcc_batch_encode(&batch, &w->bytes, &e) != ERR_OK)
        storm_fail(s, "a batch of system rows cannot be encoded: %s", e.msg);
}

/* Encodes a window of the timestamp oracle. Sometimes it ends where the last one did. */
static void make_window(struct storm *s, struct storm_system_write *w)
{
    uint64_t end_ms = storage_tso_window(w->machine->storage) + storm_random(s, 0, 5);
    w->command = (struct command){ .kind = COMMAND_TSO, .window_end_ms = end_ms > 0 ? end_ms : 1 };
    must(command_encode(&w->command, &w->bytes));
}

static void namespace_name(unsigned number, char out[16])
{
    snprintf(out, 16, "namespace%u", number);
}

/* Encodes the creation of a namespace. */
static void make_namespace(struct storm *s, struct storm_system_write *w)
{
    char name[16];
    namespace_name(s->system.names++, name);
    w->command = (struct command){ .kind = COMMAND_NAMESPACE,
                                   .namespace_id = storage_namespace_next(w->machine->storage),
                                   .key = BYTES(name),
                                   .value = BYTES("strong") };
    must(command_encode(&w->command, &w->bytes));
}

/* Proposes a random write on the leader of region 1. */
static void begin_write(struct storm *s, struct storm_machine *leader)
{
    struct storm_system_write *w = must_calloc(1, sizeof *w);
    struct err e = { 0 };
    w->machine = leader;
    uint64_t choice = storm_random(s, 0, 5);
    if (choice == 0)
        make_window(s, w);
    else if (choice == 1 && s->system.names < STORM_NAMES_MAX)
        make_namespace(s, w);
    else
        make_batch(s, w);
    w->body = buf_bytes(&w->bytes);
    if (command_decode(w->command.kind, w->body, &w->command, &e) != ERR_OK)
        storm_fail(s, "a command does not decode: %s", e.msg);
    w->write = (struct region_write){ .commands = &w->command,
                                      .bodies = &w->body,
                                      .count = 1,
                                      .deadline = env_now(leader->env) + 5 * SECOND,
                                      .write_class = WRITE_UPKEEP,
                                      .done = write_done };
    s->system.write = w;
    region_propose(leader->regions, &w->write);
    storm_machine_wake(leader);
}

void storm_system_step(struct storm *s, uint64_t step_ns)
{
    uint64_t every_ns = s->draw.system_write_every_ns;
    if (every_ns == 0 || s->system.write != NULL || prng_below(&s->prng, every_ns) >= step_ns)
        return;
    struct storm_machine *leader = find_leader(s);
    if (leader != NULL)
        begin_write(s, leader);
}

/* ---- Checks ---------------------------------------------------------------------------------- */

/* Fails the run if the store lacks a namespace whose creation was acknowledged. */
static void check_namespaces(struct storm *s, const struct storm_machine *leader)
{
    for (unsigned i = 0; i < s->system.names; i++) {
        struct storage_namespace found = { 0 };
        char name[16];
        namespace_name(i, name);
        if (s->system.namespaces[i] != 0 &&
            (storage_namespace_find(leader->storage, BYTES(name), &found) != ERR_OK ||
             found.id != s->system.namespaces[i]))
            storm_fail(s, "%s was created with id %u, and now has id %u (0: it is lost)", name,
                       s->system.namespaces[i], found.id);
    }
}

void storm_system_check(struct storm *s)
{
    const struct storm_system *sys = &s->system;
    uint64_t end = storm_now(s) + 30 * SECOND;
    struct storm_machine *leader = find_leader(s);
    while ((leader == NULL || sys->write != NULL) && storm_now(s) < end) {
        storm_run_for(s, 10 * MS);
        leader = find_leader(s);
    }
    if (leader == NULL || sys->write != NULL)
        storm_fail(s, "region 1 %s although all is calm",
                   leader == NULL ? "has no leader" : "does not respond to a write");
    const struct mvcc *rows = storage_system(leader->storage);
    uint64_t count = read_count(leader, rows->last_commit_ts(rows->self));
    if (count < sys->counted || count > sys->counted + sys->perhaps_counted)
        storm_fail(s, "%llu system batches are counted; %llu were acknowledged, %llu undetermined",
                   (unsigned long long)count, (unsigned long long)sys->counted,
                   (unsigned long long)sys->perhaps_counted);
    if (storage_tso_window(leader->storage) < sys->window_end_ms)
        storm_fail(s, "a window of the timestamp oracle is lost: it ended at %llu, now at %llu",
                   (unsigned long long)sys->window_end_ms,
                   (unsigned long long)storage_tso_window(leader->storage));
    check_namespaces(s, leader);
}
