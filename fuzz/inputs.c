#include "inputs.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "fuzz.h"

struct file {
    char *path;
    struct bytes data; /* owned */
};

struct inputs {
    struct file *files;
    size_t count;
    struct prng seed;
};

/* ---- The corpus ---- */

static void add_file(struct inputs *inputs, const char *path)
{
    static const size_t max_bytes = 1 << 20;
    FILE *f = fopen(path, "rb");
    if (f == NULL) {
        fprintf(stderr, "fuzz: could not open %s\n", path);
        exit(1);
    }
    uint8_t *data = malloc(max_bytes);
    FUZZ_CHECK(data != NULL);
    struct bytes exact = fuzz_copy(bytes_from(data, fread(data, 1, max_bytes, f)));
    free(data);
    fclose(f);
    inputs->files = realloc(inputs->files, (inputs->count + 1) * sizeof *inputs->files);
    FUZZ_CHECK(inputs->files != NULL);
    inputs->files[inputs->count++] = (struct file){ strdup(path), exact };
}

/* Adds a file, or all files of a folder except hidden ones. */
static void add_path(struct inputs *inputs, const char *path)
{
    DIR *dir = opendir(path);
    if (dir == NULL) {
        add_file(inputs, path);
        return;
    }
    for (struct dirent *d; (d = readdir(dir)) != NULL;) {
        char file_path[1024];
        snprintf(file_path, sizeof file_path, "%s/%s", path, d->d_name);
        if (d->d_name[0] != '.')
            add_file(inputs, file_path);
    }
    closedir(dir);
}

static int by_path(const void *a, const void *b)
{
    return strcmp(((const struct file *)a)->path, ((const struct file *)b)->path);
}

/* ---- Mutants ---- */
/* The mutants must not depend on the compiler. So each statement draws at most one random number: the compiler chooses
 * the order of evaluation within a statement. */

struct mutant {
    uint8_t data[INPUTS_MUTANT_MAX];
    size_t len;
};

/* Removes `cut` bytes at offset `at`, and inserts the bytes `with` there. Truncates the result to INPUTS_MUTANT_MAX
 * bytes. */
static void splice(struct mutant *m, size_t at, size_t cut, struct bytes with)
{
    size_t room = sizeof m->data - at;
    if (with.len > room)
        with.len = room;
    size_t tail = m->len - at - cut;
    if (tail > room - with.len)
        tail = room - with.len;
    memmove(m->data + at + with.len, m->data + at + cut, tail);
    if (with.len > 0)
        memmove(m->data + at, with.data, with.len);
    m->len = at + with.len + tail;
}

static struct bytes random_part(struct bytes all, struct prng *p)
{
    size_t from = (size_t)prng_below(p, all.len + 1);
    return bytes_from(all.data + from, (size_t)prng_below(p, all.len - from + 1));
}

/* Chooses a random number close to a limit of an integer type, and writes it to `out`: with one, two, four or eight
 * bytes, in either byte order. Returns these bytes. */
static struct bytes edge_number(uint8_t out[8], struct prng *p)
{
    static const uint64_t edges[] = { 0,        1,        0x7f,       0x80,       0xff,
                                      0x7fff,   0xffff,   0x10000,    0x7fffffff, 0xffffffff,
                                      1u << 24, 1u << 20, UINT64_MAX, INT64_MAX };
    uint64_t x = edges[prng_below(p, sizeof edges / sizeof *edges)];
    x += prng_below(p, 3) - 1; /* -1, 0 or +1 */
    size_t width = (size_t)1 << prng_below(p, 4);
    bool big_endian = prng_chance(p, 1, 2);
    for (size_t i = 0; i < width; i++)
        out[big_endian ? width - 1 - i : i] = (uint8_t)(x >> 8 * i);
    return bytes_from(out, width);
}

/* Makes one random change. It may insert a part of `other`, a file of the corpus. */
static void mutate(struct mutant *m, struct bytes other, struct prng *p)
{
    uint8_t new_bytes[8];
    size_t at = (size_t)prng_below(p, m->len + 1), left = m->len - at;
    size_t span_len = (size_t)prng_below(p, (left < 16 ? left : 16) + 1);
    switch (prng_below(p, 7)) {
    case 0: /* flip a bit */
        if (left > 0)
            m->data[at] ^= (uint8_t)(1u << prng_below(p, 8));
        break;
    case 1: /* remove bytes */
        splice(m, at, span_len, bytes_from(NULL, 0));
        break;
    case 2: /* truncate */
        m->len = at;
        break;
    case 3: /* replace bytes */
        prng_fill(p, new_bytes, sizeof new_bytes);
        splice(m, at, span_len < sizeof new_bytes ? span_len : sizeof new_bytes,
               bytes_from(new_bytes, (size_t)prng_below(p, sizeof new_bytes + 1)));
        break;
    case 4: { /* write a limit of an integer type */
        struct bytes number = edge_number(new_bytes, p);
        splice(m, at, number.len < left ? number.len : left, number);
        break;
    }
    case 5: { /* insert a part of another input */
        struct bytes part = random_part(other, p);
        splice(m, at, prng_chance(p, 1, 2) ? span_len : 0, part);
        break;
    }
    case 6: /* repeat bytes */
        splice(m, at, 0, bytes_from(m->data + at, span_len));
        break;
    }
}

/* Returns the mutant with this number: a file of the corpus after one to six random changes. */
static struct bytes mutant(const struct inputs *inputs, uint64_t number)
{
    struct prng p = prng_fork(&inputs->seed, number);
    struct mutant m;
    struct bytes from = inputs->files[prng_below(&p, inputs->count)].data;
    m.len = from.len < sizeof m.data ? from.len : sizeof m.data;
    memcpy(m.data, from.data, m.len);
    for (uint64_t steps = prng_range(&p, 1, 6); steps > 0; steps--)
        mutate(&m, inputs->files[prng_below(&p, inputs->count)].data, &p);
    return fuzz_copy(bytes_from(m.data, m.len));
}

/* ---- Interface ---- */

struct inputs *inputs_open(char **paths, int count, uint64_t seed)
{
    struct inputs *inputs = calloc(1, sizeof *inputs);
    FUZZ_CHECK(inputs != NULL);
    prng_seed(&inputs->seed, seed);
    for (int i = 0; i < count; i++)
        add_path(inputs, paths[i]);
    if (inputs->count == 0) {
        fprintf(stderr, "fuzz: no inputs\n");
        exit(1);
    }
    qsort(inputs->files, inputs->count, sizeof *inputs->files, by_path);
    return inputs;
}

size_t inputs_file_count(const struct inputs *inputs)
{
    return inputs->count;
}

struct bytes inputs_get(const struct inputs *inputs, uint64_t i)
{
    return i < inputs->count ? fuzz_copy(inputs->files[i].data) : mutant(inputs, i - inputs->count);
}

const char *inputs_name(const struct inputs *inputs, uint64_t i, char out[64])
{
    if (i < inputs->count)
        return inputs->files[i].path;
    snprintf(out, 64, "mutant %llu", (unsigned long long)(i - inputs->count));
    return out;
}

void inputs_free(struct inputs *inputs)
{
    for (size_t i = 0; i < inputs->count; i++) {
        free(inputs->files[i].path);
        free((void *)(uintptr_t)inputs->files[i].data.data);
    }
    free(inputs->files);
    free(inputs);
}
