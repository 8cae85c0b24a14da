/* Prints how many apples are left after a reservation, or why it was refused. */
#include <flotilla/procedure.h>
#include <stdio.h>
#include <stdlib.h>

int main(void)
{
    struct flotilla_options options = { .size = sizeof options,
                                        .endpoint = getenv("FLOTILLA_ENDPOINT") };
    struct flotilla_token item = flotilla_string(FLOTILLA_TEXT("apple")), out;
    struct flotilla_value arguments, results;
    struct flotilla *db;
    uint32_t ns;
    if (flotilla_open(&options, &db, NULL) != FLOTILLA_OK ||
        flotilla_namespace_find(db, "shop", &ns, NULL) != FLOTILLA_OK ||
        flotilla_pack(&item, 1, &arguments) != FLOTILLA_OK)
        return 1;
    int rc =
        flotilla_call_detailed(db, ns, "reserve", flotilla_bytes(arguments.data, arguments.len),
                               FLOTILLA_NONE, &results, NULL);
    flotilla_unpack(flotilla_bytes(results.data, results.len), &out, 1);
    if (out.kind == FLOTILLA_STRING)
        printf("%s %.*s\n", flotilla_code_name(rc), (int)out.string.len,
               (const char *)out.string.data);
    else
        printf("%s %d\n", flotilla_code_name(rc), (int)out.integer);
    flotilla_value_free(&arguments);
    flotilla_value_free(&results);
    flotilla_close(db);
    return 0;
}
