#include "declared.h"

#include "app_int.h"
#include "base/value_msgpack.h"

static err_t ask(struct script_app *app, const char *procedure, struct value *ret, struct err *e)
{
    struct value *results = NULL;
    struct buf result = { 0 };
    struct script_app_call call = { .procedure = BYTES(procedure),
                                    .draft = txn_draft_new((struct txn_source){ 0 }),
                                    .result = &result };
    txn_draft_begin(call.draft, &(struct txn_draft_call){ 0 });
    err_t rc = script_app_call(app, &call);
    if (rc != ERR_OK)
        err_set(e, rc, "%.*s", (int)result.len, (const char *)result.data);
    else if ((rc = value_msgpack_decode(buf_bytes(&result), &results, e)) == ERR_OK)
        value_put_copy(ret, &results->items[0]);
    value_free(results);
    buf_free(&result);
    txn_draft_free(call.draft);
    return rc;
}

err_t script_app_declared(const struct value *files, const struct script_app_limits *limits,
                          const char *procedure, struct value *ret, struct err *e)
{
    struct script_app_files *loaded = NULL;
    struct script_app *app = NULL;
    err_t rc = script_app_files_new(files, &loaded, e);
    if (rc == ERR_OK && script_app_files_have_tables(loaded) &&
        (rc = script_app_open_checked(loaded, limits, &app, e)) == ERR_OK)
        rc = ask(app, procedure, ret, e);
    script_app_close(app);
    script_app_files_release(loaded);
    return rc;
}
