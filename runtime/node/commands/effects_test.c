/* What commands may change, and after which codes scripts retry them. */
#include "table.h"

#include "base/must.h"
#include "base/test.h"
#include "net/effect.h"
#include "script/script.h"

static bool may_change(const char *name)
{
    const struct value none = { .kind = VALUE_MAP };
    return node_command_may_change(node_command_find(node_commands, BYTES(name)), &none);
}

TEST(writes_count_as_changes_even_without_an_audit_record)
{
    CHECK(may_change("txn.commit") && may_change("txn.call") && may_change("assertion.append"));
    CHECK(may_change("namespace.create") && may_change("region.split"));
    CHECK(!may_change("kv.get") && !may_change("watch.poll") && !may_change("log.level"));
}

TEST(scripts_retry_after_the_codes_of_the_table)
{
    const char *name = "";
    struct bytes module = { 0 };
    for (size_t i = 0; strcmp(name, "lib/error_codes.lua") != 0; i++)
        CHECK(script_embedded(i, &name, &module));
    for (err_t rc = ERR_OK; rc < ERR_SHORT; rc++) {
        struct err e = { 0 };
        struct value *result;
        char *text = must_format("return { is = (function() %.*s end)().is_temporary '%s' }",
                                 (int)module.len, (const char *)module.data, err_name(rc));
        CHECK_OK(script_load_table_text(BYTES(text), "test", &result, &e), e);
        CHECK_EQ(value_get_bool(result, "is", false), net_code_has(rc, NET_RETRY_IDEMPOTENT));
        value_free(result);
        free(text);
    }
}

TEST_MAIN()
