#include "inputs.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/test.h"
#include "fuzz.h"

/* Creates a folder with the files 2, 1 (empty) and 0, in this order: inputs.c must sort them. */
static void corpus_make(char *dir)
{
    static const char *const contents[] = { "{\"a\":[1,2,3]}", "", "0123456789abcdef" };
    char path[64];
    CHECK(mkdtemp(dir) != NULL);
    for (unsigned i = 0; i < 3; i++) {
        snprintf(path, sizeof path, "%s/%u", dir, 2 - i);
        FILE *f = fopen(path, "wb");
        CHECK(f != NULL);
        fputs(contents[i], f);
        fclose(f);
    }
}

static void corpus_remove(const char *dir)
{
    char path[64];
    for (unsigned i = 0; i < 3; i++) {
        snprintf(path, sizeof path, "%s/%u", dir, i);
        unlink(path);
    }
    rmdir(dir);
}

/* Returns the checksum of the inputs from number `from` to `to` - 1. */
static uint32_t checksum(char *dir, uint64_t seed, uint64_t from, uint64_t to)
{
    struct inputs *inputs = inputs_open(&dir, 1, seed);
    uint32_t crc = 0;
    for (uint64_t i = from; i < to; i++) {
        struct bytes in = inputs_get(inputs, i);
        CHECK(in.len <= INPUTS_MUTANT_MAX);
        crc = crc32c(crc, in);
        free((void *)(uintptr_t)in.data);
    }
    inputs_free(inputs);
    return crc;
}

/* The expected checksum is the same on every machine and with every compiler. It changes only if inputs.c makes
 * different mutants than before. */
TEST(inputs_depend_only_on_corpus_and_seed)
{
    char dir[] = "/tmp/flotilla-walk-XXXXXX";
    corpus_make(dir);
    CHECK_EQ(checksum(dir, /* seed */ 1, 0, 3000), 0x6e691d99);
    /* another seed gives other mutants; they begin after the 3 files */
    CHECK(checksum(dir, /* seed */ 2, 3, 3000) != checksum(dir, /* seed */ 1, 3, 3000));
    corpus_remove(dir);
}

TEST(inputs_are_the_files_by_name_then_numbered_mutants)
{
    char dir[] = "/tmp/flotilla-walk-XXXXXX", *path = dir, name[64];
    corpus_make(dir);
    struct inputs *inputs = inputs_open(&path, 1, /* seed */ 1);
    CHECK_EQ(inputs_file_count(inputs), 3);
    struct bytes first = inputs_get(inputs, 0), second = inputs_get(inputs, 1),
                 late = inputs_get(inputs, 1000);
    CHECK_BYTES(first, BYTES("0123456789abcdef"));
    CHECK_EQ(second.len, 0);
    CHECK_CONTAINS(inputs_name(inputs, 0, name), "/0");
    CHECK_CONTAINS(inputs_name(inputs, 1000, name), "mutant 997");
    /* an input must not depend on those that were made before it */
    struct bytes again = inputs_get(inputs, 1000);
    CHECK_BYTES(again, late);
    free((void *)(uintptr_t)first.data), free((void *)(uintptr_t)second.data);
    free((void *)(uintptr_t)late.data), free((void *)(uintptr_t)again.data);
    inputs_free(inputs);
    corpus_remove(dir);
}

TEST_MAIN()
