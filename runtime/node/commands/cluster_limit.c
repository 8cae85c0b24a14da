/* The command that throttles a namespace for a while (pd/quotas.h). */
#include "cluster_commands.h"

#include "base/duration.h"
#include "base/hlc.h"
#include "base/units.h"
#include "node_int.h"
#include "pd/quotas.h"

enum { DAYS_MAX = 30 };

NODE_CLUSTER_COMMAND(limit)
{
    static const char *const fields[] = { "ops_per_s", "cores", "weight", "reason" };
    struct bytes name = value_get_bytes(arguments, "name", BYTES(""));
    struct bytes duration = value_get_bytes(arguments, "duration", BYTES(""));
    struct storage_namespace ns;
    char text[UNITS_TEXT_MAX] = "";
    uint64_t ns_left = 0;
    if (!node_pd_client_namespace_by_name(n->pd_client, name, &ns))
        return err_set(e, ERR_NOT_FOUND,
                       "there is no namespace of that name: see flotilla namespace list");
    if (duration.len > 0 && duration.len < sizeof text)
        memcpy(text, duration.data, duration.len);
    if ((strcmp(text, "0") != 0 && units_parse_ns(text, &ns_left, e) != ERR_OK) ||
        ns_left > DAYS_MAX * 24 * 3600 * SECOND)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "a limit needs a duration of up to %dd, such as 90m or 2h; 0 lifts it",
                       DAYS_MAX);
    struct value row = { .kind = VALUE_MAP };
    uint64_t until_ms = ns_left > 0 ? hlc_physical(region_hlc(n->regions)) + ns_left / MS : 0;
    value_set_number(&row, "id", ns.id);
    value_set_text(&row, "namespace", ns.name);
    value_set_number(&row, "until_ms", (double)until_ms);
    value_put_bytes(value_set(&row, "by"), value_get_bytes(arguments, "who", BYTES("somebody")));
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++)
        if (value_get(arguments, fields[i]) != NULL)
            value_put_copy(value_set(&row, fields[i]), value_get(arguments, fields[i]));
    err_t rc = pd_quotas_throttle(n->pd, &row, e);
    value_put_nil(&row);
    value_put_map(ret);
    pd_quotas_throttles(n->pd, value_set(ret, "throttles"));
    *durable = true;
    return rc;
}
