/* Makes and checks the commands that carry a step (txn/step.h). */
#include "command_int.h"

#include "base/must.h"
#include "eventual/row.h"
#include "txn/step.h"

/* Usually enough for the fields besides key, value and ops. With this room a buffer is allocated only once. */
enum { OTHER_FIELDS = 48 };

err_t command_check_step(struct command *command, struct err *e)
{
    struct bytes first;
    err_t rc = txn_step_check(command->value, &first, &command->last_key, e);
    if (rc == ERR_OK && !bytes_equal(first, command->key))
        return err_set(e, ERR_INVALID_ARGUMENT, "a step does not begin with its command's key");
    return rc;
}

err_t command_make_txn(struct command *command, const struct txn_step *step, struct buf *body,
                       struct err *e)
{
    struct command made = *command, decoded;
    struct buf encoded = { 0 };
    struct bytes ops = step->ops;
    struct txn_op first;
    must_have(buf_reserve(&encoded, ops.len + OTHER_FIELDS));
    txn_step_encode(step, &encoded);
    made.kind = COMMAND_TXN;
    made.key = txn_take_op(&ops, &first) ? first.key : BYTES("");
    made.value = buf_bytes(&encoded);
    buf_clear(body);
    must(command_encode(&made, body));
    buf_free(&encoded);
    err_t rc = command_decode(COMMAND_TXN, buf_bytes(body), &decoded, e);
    if (rc != ERR_OK)
        return rc;
    command->kind = COMMAND_TXN;
    command->key = decoded.key;
    command->last_key = decoded.last_key;
    command->value = decoded.value;
    return ERR_OK;
}

err_t command_to_txn(struct command *command, uint32_t retention_s, bool keeps_history,
                     struct buf *body, struct err *e)
{
    enum command_kind kind = command->kind;
    bool is_raw = kind == COMMAND_RAW_PUT || kind == COMMAND_RAW_DELETE;
    bool puts = kind == COMMAND_RAW_PUT || kind == COMMAND_CAS;
    struct buf ops = { 0 };
    struct txn_op op = { .key = command->key,
                         .number = command->expected_version,
                         .write = puts ? TXN_WRITE_PUT : TXN_WRITE_DELETE,
                         .value = command->value };
    if (kind == COMMAND_CAS || command->conditional)
        op.check = op.number != 0 ? TXN_CHECK_VERSION : TXN_CHECK_ABSENT;
    must_have(buf_reserve(&ops, op.key.len + op.value.len + OTHER_FIELDS));
    txn_put_op(&ops, &op);
    struct txn_step step = { .kind = is_raw ? TXN_RAW : TXN_CAS,
                             .retention_s = retention_s,
                             .keeps_history = keeps_history,
                             .ops = buf_bytes(&ops) };
    err_t rc = command_make_txn(command, &step, body, e);
    buf_free(&ops);
    return rc;
}

uint64_t command_stored_bytes(struct bytes entry)
{
    uint16_t count;
    uint64_t hlc, version, sum = 0;
    struct command c;
    struct txn_step step;
    struct eventual_row row;
    if (command_take_entry(&entry, &count, &hlc, &version, NULL) != ERR_OK)
        return 0;
    while (count-- > 0 && command_take(&entry, &c, NULL) == ERR_OK) {
        if (c.kind == COMMAND_RAW_PUT || c.kind == COMMAND_CAS || c.kind == COMMAND_ROW ||
            (c.kind == COMMAND_EVENTUAL && eventual_row_decode(c.value, &row) && !row.deleted))
            sum += c.key.len + c.value.len;
        if (c.kind == COMMAND_TXN && txn_step_decode(c.value, &step))
            for (struct txn_op op; step.ops.len > 0 && txn_take_op(&step.ops, &op);)
                sum += op.write == TXN_WRITE_PUT ? op.key.len + op.value.len : 0;
    }
    return sum;
}
