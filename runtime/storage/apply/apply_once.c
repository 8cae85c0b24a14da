/* Applies the commands of a request. An exactly-once write that was applied before gets its recorded result. */
#include "apply_int.h"

#include "txn/batch.h"

/* For the retry of a write that ended in a conflict: its deduplication record has the key's version, but not the value.
 * Adds the value to `result` if the key still has that version. */
static err_t add_current_value(struct apply *apply, const struct command *command,
                               struct storage_result *result, struct err *e)
{
    struct current current;
    err_t rc = apply_read_current(apply, command, &current, e);
    if (rc == ERR_CORRUPTION || rc == ERR_DATA_LOSS)
        return ERR_OK; /* the recorded conflict is still the result, only without a value */
    if (rc == ERR_OK && current.live && current.version == result->version)
        apply_set_conflict(apply, command, &current, result);
    return rc;
}

/* Sets `c->is_new`. If that is false, `c->result` is the recorded result, or ERR_SESSION_EXPIRED. */
err_t apply_recall(struct apply *apply, uint64_t region, struct command_with_result *c,
                   struct err *e)
{
    c->is_new = c->command.client_id == 0;
    if (c->is_new)
        return ERR_OK;
    err_t rc = sessions_check(apply->sessions, region, &c->command, &c->is_new, &c->result, e);
    if (rc != ERR_OK || c->is_new)
        return rc;
    c->result.is_repeat = true;
    if (c->command.kind == COMMAND_TXN)
        rc = apply_step_recall(apply, region, c, e);
    else if (c->result.rc == ERR_CONFLICT && c->command.want_current)
        rc = add_current_value(apply, &c->command, &c->result, e);
    return rc;
}

/* Results without a namespace are older than the hard rules, and may be of the dropped one. */
static err_t clear_results(struct apply *apply, uint64_t region, uint32_t ns, struct err *e)
{
    err_t rc = sessions_delete_results(apply->sessions, region, 0, 1, apply->batch, e);
    return rc == ERR_OK
               ? sessions_delete_results(apply->sessions, region, ns, ns + 1, apply->batch, e)
               : rc;
}

/* Applies a command that was new when its request began, and records the result of an exactly-once write. */
static err_t apply_new(struct apply *apply, uint64_t region, struct command_with_result *c,
                       uint64_t hlc, struct err *e)
{
    /* The request may name a number twice. A floor that its own earlier writes have raised does not count. */
    err_t rc = c->command.continues ? apply_recall(apply, region, c, e) : ERR_OK;
    if (rc != ERR_OK || (!c->is_new && c->result.rc != ERR_SESSION_EXPIRED))
        return rc;
    if (c->command.client_id != 0 && c->command.kind == COMMAND_TXN)
        return apply_step_once(apply, region, c, hlc, e);
    if (c->command.kind == COMMAND_APP)
        return apply_app(apply, region, &c->command, e);
    rc = apply_command(apply, &c->command, hlc, &c->result, e);
    if (rc == ERR_OK && c->command.kind == COMMAND_CLEAR && c->command.is_placed)
        rc = clear_results(apply, region, c->command.namespace_id, e);
    if (rc != ERR_OK || c->command.client_id == 0)
        return rc;
    return sessions_record(apply->sessions, region, &c->command, &c->result, apply->batch, e);
}

err_t apply_request(struct apply *apply, uint64_t region, struct command_with_result *commands,
                    uint32_t count, uint64_t hlc, struct err *e)
{
    bool expired = false, blocked = false;
    err_t rc = ERR_OK;
    uint32_t lost = 0;
    while (lost < count && commands[lost].is_lost)
        commands[lost++].result = (struct storage_result){ .rc = ERR_DATA_LOSS };
    if (lost == count)
        return ERR_OK;
    if (apply_step_of(&commands->command).kind == TXN_CALL)
        return apply_calls(apply, region, commands, count, hlc, e);
    for (uint32_t i = 0; i < count && rc == ERR_OK; i++) {
        rc = apply_recall(apply, region, &commands[i], e);
        expired = expired || (!commands[i].is_new && commands[i].result.rc == ERR_SESSION_EXPIRED);
        const struct command *command = &commands[i].command;
        if (command->kind == COMMAND_TXN && count > 1 && commands[i].is_new && !blocked) {
            struct txn_step step = apply_step_of(command);
            blocked = txn_batch_is_blocked(apply->steps, command->namespace_id, &step);
        }
    }
    for (uint32_t i = 0; i < count && rc == ERR_OK; i++) {
        if (commands[i].is_new && expired)
            commands[i].result = (struct storage_result){ .rc = ERR_SESSION_EXPIRED };
        else if (commands[i].is_new && blocked)
            commands[i].result = (struct storage_result){ .rc = ERR_KEY_LOCKED };
        else if (commands[i].is_new && commands[i].is_lost)
            commands[i].result = (struct storage_result){ .rc = ERR_DATA_LOSS };
        else if (commands[i].is_new)
            rc = apply_new(apply, region, &commands[i], hlc, e);
    }
    return rc;
}
