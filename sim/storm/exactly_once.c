/* Exactly-once writes, several at a time. One client sends all of them, so each region keeps their results in one
 * record (storage/sessions.h). The results arrive in any order.
 *
 *   slot 3:  write 17 ──> store 2 ──> no result
 *                     └─> store 1 ──> version 5      slot 3 continues with write 21, which expects version 5
 *
 * Each slot has a key that nobody else writes, and one write at a time. So if a write finds another version than it
 * expects, an earlier write was done twice or was lost. */
#include "storm_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

enum {
    CLIENT_ID = 99,
    ATTEMPTS_MAX = 2, /* attempts of one slot that are under way at the same time */
    /* Number of writes that may begin after the oldest write without a result. A region keeps the results of at least
     * 256 writes (SESSION_RUNS_MAX), so the oldest write does not expire. */
    WRITES_AHEAD_MAX = 200,
};

/* One attempt to do the write of a slot. */
struct attempt {
    struct region_write write;
    struct command command;
    struct buf bytes;  /* the encoded command */
    struct bytes body; /* points to `bytes` */
    struct storm *storm;
    struct storm_machine *machine;
    struct storm_slot *slot;
    uint64_t seq;
};

/* ---- Results --------------------------------------------------------------------------------- */

/* Checks the result of an attempt. The first result of a write must be a success, and ends the write. If another
 * attempt succeeds too, it must return the same version. */
static void take_result(struct attempt *attempt, const struct storage_result *r)
{
    struct storm_slot *slot = attempt->slot;
    bool is_first_result = slot->seq == attempt->seq,
         is_repeated_result = slot->last_seq == attempt->seq;
    if ((is_first_result && r->rc != ERR_OK) ||
        (is_repeated_result && r->rc == ERR_OK && r->version != slot->version))
        storm_fail(
            attempt->storm,
            "exactly-once write %llu of %s has the result %s, version %llu; the key had version "
            "%llu",
            (unsigned long long)attempt->seq, slot->key, err_name(r->rc),
            (unsigned long long)r->version, (unsigned long long)slot->version);
    if (!is_first_result)
        return;
    attempt->storm->result->counts.exactly_once++;
    slot->last_seq = slot->seq;
    slot->seq = 0;
    slot->version = r->version;
}

/* Called when an attempt has ended. If it has no result, a later step sends the write again. */
static void write_done(struct region_write *w)
{
    struct attempt *attempt = container_of(w, struct attempt, write);
    attempt->slot->attempts--;
    if (w->rc == ERR_OK && !attempt->machine->dead)
        take_result(attempt, region_write_result(w, 0));
    buf_free(&attempt->bytes);
    free(attempt);
}

/* ---- Sending --------------------------------------------------------------------------------- */

/* Returns a store that leads the region of the slot's key, or still believes that it does; NULL: there is none. */
static struct storm_machine *find_leader(struct storm *s, const struct storm_slot *slot)
{
    struct storm_machine *found = NULL;
    char key[4 + sizeof slot->key] = { 0, 0, 0, 1 }; /* namespace 1 */
    memcpy(key + 4, slot->key, sizeof slot->key);
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        struct region_info info;
        if (storm_machine_is_up(m) &&
            region_info_at(m->regions, bytes_from(key, 4 + strlen(slot->key)), &info) == ERR_OK &&
            info.leads && (found == NULL || storm_chance(s, 50 * PERCENT)))
            found = m;
    }
    return found;
}

/* Returns the number of the oldest write without a result, or `next` if there is none. */
static uint64_t oldest_unanswered(const struct storm *s, uint64_t next)
{
    uint64_t lowest = next;
    for (unsigned i = 0; i < STORM_SLOTS; i++)
        if (s->slots[i].seq != 0 && s->slots[i].seq < lowest)
            lowest = s->slots[i].seq;
    return lowest;
}

/* Begins a write of the slot, with the next number. Returns false if too many writes have begun after the oldest one
 * without a result. */
static bool begin_write(struct storm *s, struct storm_slot *slot)
{
    uint64_t next = s->last_seq + 1;
    if (next - oldest_unanswered(s, next) >= WRITES_AHEAD_MAX)
        return false;
    s->last_seq = next;
    slot->seq = next;
    return true;
}

/* Fills in the attempt's `command` and `body`: encodes the slot's write, and decodes it as a server would. */
static void make_command(struct attempt *attempt)
{
    struct err e = { 0 };
    attempt->command =
        (struct command){ .kind = COMMAND_CAS,
                          .namespace_id = 1,
                          .key = BYTES(attempt->slot->key),
                          .value = BYTES("exactly once"),
                          .expected_version = attempt->slot->version,
                          .client_id = CLIENT_ID,
                          .seq = attempt->seq,
                          .answered = oldest_unanswered(attempt->storm, attempt->seq) };
    must(command_encode(&attempt->command, &attempt->bytes));
    attempt->body = buf_bytes(&attempt->bytes);
    if (command_decode(COMMAND_CAS, attempt->body, &attempt->command, &e) != ERR_OK)
        storm_fail(attempt->storm, "a command does not decode: %s", e.msg);
}

/* Sends the slot's write, which may have been sent before. If the slot has no write, begins one. Does nothing if the
 * region has no leader, or if too many attempts or writes are under way. */
static void send(struct storm *s, struct storm_slot *slot)
{
    struct storm_machine *m = find_leader(s, slot);
    if (m == NULL || slot->attempts >= ATTEMPTS_MAX || (slot->seq == 0 && !begin_write(s, slot)))
        return;
    struct attempt *attempt = must_calloc(1, sizeof *attempt);
    attempt->storm = s;
    attempt->machine = m;
    attempt->slot = slot;
    attempt->seq = slot->seq;
    make_command(attempt);
    attempt->write = (struct region_write){
        .commands = &attempt->command, .bodies = &attempt->body, .count = 1, .done = write_done
    };
    attempt->write.deadline = env_now(m->env) + storm_random_scaled(s, 20 * MS, 10 * SECOND);
    slot->attempts++;
    region_propose(m->regions, &attempt->write);
    storm_machine_wake(m);
}

void storm_exactly_once_begin(struct storm *s)
{
    for (unsigned i = 0; i < STORM_SLOTS; i++) {
        /* The slot's key is a key of client.c plus a letter, for example "k07b". So splits divide the slots among
         * regions, and merges bring them together again. */
        storm_key_text((unsigned)storm_random(s, 0, s->draw.keys - 1), s->slots[i].key);
        s->slots[i].key[3] = (char)('a' + i);
    }
}

void storm_exactly_once_step(struct storm *s, uint64_t step_ns)
{
    uint64_t every_ns = s->draw.exactly_once_every_ns;
    if (every_ns != 0 && prng_below(&s->prng, every_ns) < step_ns)
        send(s, &s->slots[storm_random(s, 0, STORM_SLOTS - 1)]);
}

/* Sends the slot's write until it has a result. If the slot has no write, begins one. */
static void finish_write(struct storm *s, struct storm_slot *slot)
{
    uint64_t end = storm_now(s) + 60 * SECOND, last_seq_before = slot->last_seq;
    while (slot->last_seq == last_seq_before) {
        if (storm_now(s) > end)
            storm_fail(s, "exactly-once write %llu of %s has no result although all is calm",
                       (unsigned long long)slot->seq, slot->key);
        send(s, slot);
        storm_run_for(s, 10 * MS);
    }
}

void storm_exactly_once_finish(struct storm *s)
{
    for (unsigned i = 0; i < STORM_SLOTS; i++)
        if (s->slots[i].seq != 0)
            finish_write(s, &s->slots[i]);
    /* one more write of each slot checks that the key still has the version of the write before */
    for (unsigned i = 0; i < STORM_SLOTS && s->draw.exactly_once_every_ns != 0; i++)
        finish_write(s, &s->slots[i]);
}
