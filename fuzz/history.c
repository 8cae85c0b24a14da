/* Histories of operations (sim_check/history.h) as JSON lines. Writing a history and reading it again must change
 * neither the history nor the verdict of the linearizability check. */
#include "fuzz.h"
#include "sim_check/linear.h"

/* These keep the linearizability check fast: longer histories are not checked, and BUDGET limits its search. */
enum { OPS_MAX = 64, BUDGET = 500 };

/* Returns the verdict of the linearizability check. The check treats each key as a register with a verdict of its own:
 * the whole history must get LINEAR_NO if and only if at least one register does. */
static enum linear_verdict check_verdict(const struct history *h)
{
    struct linear_report report;
    struct linear_options options = { .budget = BUDGET, .explanations = 1 };
    enum linear_verdict verdict = linear_check(h, &options, &report);
    bool any_register_fails = false;
    FUZZ_CHECK(report.operations == history_count(h));
    for (size_t i = 0; i < report.count; i++)
        any_register_fails = any_register_fails || report.registers[i].verdict == LINEAR_NO;
    FUZZ_CHECK(any_register_fails == (verdict == LINEAR_NO));
    linear_report_free(&report);
    return verdict;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct bytes in = fuzz_copy(bytes_from(data, len));
    struct history *h = history_new(), *again = history_new();
    struct buf text = { 0 }, twice = { 0 };
    struct err e = { 0 };
    if (history_read(in, h, &e) != ERR_OK)
        FUZZ_CHECK(e.msg[0] != '\0');
    /* after an error, `h` has the operations of the lines before the invalid one */
    FUZZ_CHECK(history_write(h, &text) == ERR_OK);
    FUZZ_CHECK(history_read(buf_bytes(&text), again, &e) == ERR_OK);
    FUZZ_CHECK(history_write(again, &twice) == ERR_OK);
    FUZZ_CHECK(bytes_equal(buf_bytes(&text), buf_bytes(&twice)));
    if (history_count(h) <= OPS_MAX)
        FUZZ_CHECK(check_verdict(h) == check_verdict(again));
    buf_free(&text), buf_free(&twice);
    history_free(h), history_free(again);
    free((void *)(uintptr_t)in.data);
    return 0;
}
