/* The times that --at takes (cli/date.h). One that is accepted means the same when it is printed in UTC. */
#include "date.h"

#include <stdlib.h>
#include <string.h>

#include "base/units.h"
#include "fuzz.h"

#define NOW_MS        1767359045000
#define YEAR_10000_MS 253402300800000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    char *text = strndup(len > 0 ? (const char *)data : "", len), printed[UNITS_TEXT_MAX];
    uint64_t ms, again;
    struct err e = { 0 };
    FUZZ_CHECK(text != NULL);
    bool is_time = date_parse(text, NOW_MS, &ms);
    FUZZ_CHECK(date_check_zone(text, NOW_MS, &e) == ERR_OK || !is_time ||
               strstr(e.msg, "without a zone") != NULL);
    if (is_time && ms < YEAR_10000_MS) {
        units_print_time((int64_t)ms, printed);
        FUZZ_CHECK(date_parse(printed, NOW_MS, &again) && again / 1000 == ms / 1000);
    }
    free(text);
    return 0;
}
