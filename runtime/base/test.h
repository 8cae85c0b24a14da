/* The test harness. Each test file is a program:
 *
 *     #include "base/test.h"
 *     TEST(buf_append_grows) { CHECK_EQ(...); }
 *     TEST_MAIN()
 *
 * TEST() registers a test, which cmocka runs. A failed CHECK_*() prints what it has compared. `program NAME` runs only
 * the tests whose name contains NAME. A prefix like d45_ in a test's name refers to entry D45 in
 * docs/internals/traps.md, a list of known pitfalls. */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"

struct test_case {
    const char *name;
    void (*run)(void **state);
    struct test_case *next;
};
/* The list of all tests, the last one first. Only test programs may have a mutable global like this one. */
extern struct test_case *test_cases;

#define TEST(name)                                                                                 \
    static void test_##name(void **state);                                                         \
    static struct test_case case_##name = { #name, test_##name, NULL };                            \
    __attribute__((constructor)) static void add_##name(void)                                      \
    {                                                                                              \
        case_##name.next = test_cases;                                                             \
        test_cases = &case_##name;                                                                 \
    }                                                                                              \
    static void test_##name(void **state __attribute__((unused)))

#define CHECK(cond)                                                                                \
    do {                                                                                           \
        if (!(cond))                                                                               \
            fail_msg("%s:%d: %s is false", __FILE__, __LINE__, #cond);                             \
    } while (0)

#define CHECK_EQ(have, want)                                                                       \
    do {                                                                                           \
        long long have_ = (long long)(have), want_ = (long long)(want);                            \
        if (have_ != want_)                                                                        \
            fail_msg("%s:%d: %s is %lld (0x%llx), not %lld (0x%llx)", __FILE__, __LINE__, #have,   \
                     have_, (unsigned long long)have_, want_, (unsigned long long)want_);          \
    } while (0)

/* `e` is the struct err that `call` sets. Its text is printed if `call` fails. */
#define CHECK_OK(call, e)                                                                          \
    do {                                                                                           \
        err_t rc_ = (call);                                                                        \
        if (rc_ != ERR_OK)                                                                         \
            fail_msg("%s:%d: %s: %s: %s", __FILE__, __LINE__, #call, err_name(rc_), (e).msg);      \
    } while (0)

#define CHECK_STR(have, want)                                                                      \
    do {                                                                                           \
        const char *have_ = (have), *want_ = (want);                                               \
        if (have_ == NULL || strcmp(have_, want_) != 0)                                            \
            fail_msg("%s:%d: %s is \"%s\", not \"%s\"", __FILE__, __LINE__, #have,                 \
                     have_ ? have_ : "(null)", want_);                                             \
    } while (0)

#define CHECK_CONTAINS(have, part)                                                                 \
    do {                                                                                           \
        const char *have_ = (have), *part_ = (part);                                               \
        if (have_ == NULL || strstr(have_, part_) == NULL)                                         \
            fail_msg("%s:%d: %s is \"%s\", without \"%s\"", __FILE__, __LINE__, #have,             \
                     have_ ? have_ : "(null)", part_);                                             \
    } while (0)

#define CHECK_BYTES(have, want)                                                                    \
    do {                                                                                           \
        struct bytes have_ = (have), want_ = (want);                                               \
        if (!bytes_equal(have_, want_))                                                            \
            test_fail_bytes(__FILE__, __LINE__, #have, have_, want_);                              \
    } while (0)

/* THREAD_CHECK() and THREAD_OK() are for threads that a test starts. CHECK() does not work there: on failure it calls
 * longjmp() to the stack of the main thread. These macros print file and line, and abort. */
#define THREAD_CHECK(cond)                                                                         \
    do {                                                                                           \
        if (!(cond))                                                                               \
            test_abort("%s:%d: %s is false", __FILE__, __LINE__, #cond);                           \
    } while (0)

#define THREAD_OK(call, e)                                                                         \
    do {                                                                                           \
        err_t rc_ = (call);                                                                        \
        if (rc_ != ERR_OK)                                                                         \
            test_abort("%s:%d: %s: %s: %s", __FILE__, __LINE__, #call, err_name(rc_), (e).msg);    \
    } while (0)

[[noreturn]] void test_abort(const char *format, ...) __attribute__((format(printf, 1, 2)));
void test_fail_bytes(const char *file, int line, const char *what, struct bytes have,
                     struct bytes want);
int test_main(int argc, char **argv);

/* Returns a new directory in $TMPDIR or /tmp, which is removed when the program ends. The caller
 * frees the returned path. */
char *test_dir(void);
/* Returns the folder with the shared test vectors: $FLOTILLA_SHARED, or else the folder `shared` beside the source
 * tree. If it is missing, the test is skipped; with FLOTILLA_STRICT=1 it fails. The returned path is static. */
const char *test_shared(void);
/* Decodes hexadecimal digits. The caller frees the result. Aborts if they are malformed. */
struct buf test_hex(const char *hex);

#define TEST_MAIN()                                                                                \
    struct test_case *test_cases;                                                                  \
    int main(int argc, char **argv)                                                                \
    {                                                                                              \
        return test_main(argc, argv);                                                              \
    }
