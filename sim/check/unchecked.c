#include "sim_check/unchecked.h"

#include <inttypes.h>

void unchecked_note(struct unchecked *u, enum unchecked_kind kind, bool is_checked)
{
    u->count[kind] += !is_checked;
    u->of[kind]++;
}

bool unchecked_report(const struct unchecked *u, FILE *out)
{
    static const char *const names[] = { "Redis episodes", "replies to repeated calls" };
    bool ok = true;
    for (unsigned kind = 0; kind < UNCHECKED_KINDS; kind++) {
        uint64_t count = u->count[kind], of = u->of[kind];
        if (of > 0)
            fprintf(out, "  unchecked %" PRIu64 " of %" PRIu64 " %s\n", count, of, names[kind]);
        if (of >= UNCHECKED_SAMPLE_MIN && 100 * count > UNCHECKED_PERCENT_MAX * of) {
            fprintf(out, "FAILED: more than %d %% of the %s are unchecked\n", UNCHECKED_PERCENT_MAX,
                    names[kind]);
            ok = false;
        }
    }
    return ok;
}
