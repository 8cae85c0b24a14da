/* The inputs with which a fuzz target runs as a unit test: the files of the corpus in the order of their paths, then
 * mutants. A mutant is a file of the corpus after a few random changes.
 *
 * Input i depends only on the corpus, the seed and i, not on the code under test, the compiler, the machine or the
 * time. So a commit always gets the same result, and a number identifies a mutant. libFuzzer is not reproducible in
 * this way, so it is not part of the unit tests (docs/internals/decisions/0003). */
#pragma once

#include "base/buf.h"

enum { INPUTS_MUTANT_MAX = 8192 }; /* greatest size of a mutant */

struct inputs;

/* Reads the corpus. `paths` names files, and folders whose files are read. Ends the process if a file cannot be opened,
 * or if there are no files. */
struct inputs *inputs_open(char **paths, int count, uint64_t seed);
size_t inputs_file_count(const struct inputs *inputs);
/* Returns input `i`: a file if `i` is less than inputs_file_count(), else a mutant. The caller frees `data`, which has
 * the exact size, so that the sanitizer detects a read beyond the end. */
struct bytes inputs_get(const struct inputs *inputs, uint64_t i);
/* Returns the name of input `i`: the path of a file, or "mutant N", which is written to `out`. */
const char *inputs_name(const struct inputs *inputs, uint64_t i, char out[64]);
void inputs_free(struct inputs *inputs);
