/* Answers /api/decisions with the latest decisions: one row for each proposal, like `flotilla policy decisions`
 * (lua/lib/decisions.lua). A plan that has failed or proposed nothing has one row. */
#include "pd/check_proposal.h"
#include "web_int.h"

static void copy_text(struct value *row, const char *row_field, const struct value *from,
                      const char *from_field)
{
    value_put_bytes(value_set(row, row_field), value_get_bytes(from, from_field, BYTES("")));
}

/* Returns an error without its quoted line and traceback. */
static struct bytes first_line(struct bytes error)
{
    const uint8_t *end = error.len > 0 ? memchr(error.data, '\n', error.len) : NULL;
    return end != NULL ? bytes_from(error.data, (size_t)(end - error.data)) : error;
}

/* Adds a row that says when a decision was made and by whom. The caller adds what was decided. */
static struct value *add_row(struct value *list, const struct value *decision, const char *state)
{
    struct value *row = value_add_map(list);
    value_set_number(row, "at_ms", value_get_number(decision, "at_ms", 0));
    copy_text(row, "by", decision, "by");
    value_set_text(row, "state", state);
    value_set_number(row, "repeats", value_get_number(decision, "repeats", 0));
    return row;
}

/* Writes for example "move region 7 from store 1 to store 4". */
static void put_action(struct value *row, const struct value *namespaces,
                       const struct value *proposal)
{
    static const char *const store_fields[] = { "from", "to" };
    struct buf text = { 0 };
    struct bytes kind = value_get_bytes(proposal, "kind", BYTES("")),
                 key = value_get_bytes(proposal, "key", BYTES(""));
    if (bytes_equal(kind, BYTES(pd_kind_name(PD_TRANSFER_LEADER))))
        kind = BYTES("move the leader of");
    err_t rc = buf_printf(&text, "%.*s region %llu", (int)kind.len, (const char *)kind.data,
                          (unsigned long long)value_get_u64(proposal, "region", 0));
    for (unsigned i = 0; i < 2 && rc == ERR_OK; i++) {
        unsigned long long store = value_get_u64(proposal, store_fields[i], 0);
        if (store != 0)
            rc = buf_printf(&text, " %s store %llu", store_fields[i], store);
    }
    if (rc == ERR_OK && key.len > 0 && (rc = buf_append(&text, BYTES(" at "))) == ERR_OK)
        web_shown_key_text(namespaces, key, &text);
    value_put_bytes(value_set(row, "what"), buf_bytes(&text));
    buf_free(&text);
}

static void add_proposal(struct value *list, const struct value *namespaces,
                         const struct value *decision, const struct value *proposal)
{
    struct bytes outcome = value_get_bytes(proposal, "outcome", BYTES(""));
    bool accepted = value_get_bool(proposal, "accepted", false);
    const char *state = !accepted                                   ? "refused"
                        : outcome.len == 0                          ? "running"
                        : bytes_starts_with(outcome, BYTES("done")) ? "done"
                                                                    : "failed";
    struct value *row = add_row(list, decision, state);
    value_set_u64(row, "region", value_get_u64(proposal, "region", 0));
    put_action(row, namespaces, proposal);
    copy_text(row, "reason", proposal, "reason");
    copy_text(row, "result", proposal, accepted ? "outcome" : "verdict");
}

void web_decisions(const struct web_view *view, struct value *ret)
{
    const struct value *decisions = value_get(view->cluster, "decisions");
    value_put_map(ret);
    struct value *list = value_set_list(ret, "decisions");
    for (size_t i = 0; decisions != NULL && i < decisions->count; i++) {
        const struct value *d = &decisions->items[i], *proposals = value_get(d, "proposals");
        bool ok = value_get_bool(d, "ok", true);
        if (!ok || proposals == NULL || proposals->count == 0) {
            struct value *row = add_row(list, d, ok ? "none" : "failed");
            value_set_text(row, "what", ok ? "nothing to do" : "plan");
            struct bytes why = value_get_bytes(d, ok ? "notes" : "error", BYTES(""));
            value_put_bytes(value_set(row, "reason"), ok ? why : first_line(why));
        }
        for (size_t k = 0; proposals != NULL && k < proposals->count; k++)
            add_proposal(list, web_namespaces(view), d, &proposals->items[k]);
    }
}
