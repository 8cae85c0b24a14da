/* The table of the engines' messages (engine_fault.h), for RocksDB 7.8 to 9.10. */
#include "storage/engine_fault.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A message has the kind of the first row that matches and has a kind, and the code of the first that has a code. */
static const struct {
    const char *text;
    enum engine_fault_kind kind;
    err_t code;
} table[] = {
    { "While fdatasync", FAULT_FAILED_SYNC, ERR_IO },
    { "While fsync", FAULT_FAILED_SYNC, ERR_IO },
    { "No space left on device", FAULT_NO_SPACE, ERR_RESOURCE_EXHAUSTED },
    { "Disk quota exceeded", FAULT_NO_SPACE, ERR_RESOURCE_EXHAUSTED },
    { "Too many open files", FAULT_NO_RESOURCE, ERR_RESOURCE_EXHAUSTED },
    { "Cannot allocate memory", FAULT_NO_RESOURCE, ERR_RESOURCE_EXHAUSTED },
    /* another thread has met one of these, and has paused the engine */
    { "Shutdown in progress", FAULT_NO_RESOURCE, ERR_RESOURCE_EXHAUSTED },

    { "Permission denied", .kind = FAULT_FORBIDDEN },
    { "No such file", .kind = FAULT_MISSING },
    { "size mismatch", .kind = FAULT_SHORT },
    { "too short", .kind = FAULT_SHORT },
    { "truncated block", .kind = FAULT_SHORT },
    { "While pread", FAULT_UNREADABLE, ERR_CORRUPTION },
    { "While prefetching", FAULT_UNREADABLE, ERR_CORRUPTION },
    { "for random read", FAULT_UNREADABLE, ERR_CORRUPTION },
    { " sequentially", FAULT_UNREADABLE, ERR_CORRUPTION },
    { "Stale file handle", FAULT_UNREADABLE, ERR_CORRUPTION }, /* comes without its operation */
    { "Corruption: ", .code = ERR_CORRUPTION },
    { "Result incomplete", .code = ERR_UNAVAILABLE },
    { "Operation timed out", .code = ERR_UNAVAILABLE },
    { "IO error: lock", .code = ERR_LOCKED },
    { "/LOCK: Resource temporarily", .code = ERR_LOCKED },
    { "NotFound: ", .code = ERR_NOT_FOUND },
    { "IO error", FAULT_UNREADABLE, ERR_IO },

    /* data files */
    { "checksum mismatch", .kind = FAULT_WRONG_BYTES },
    { "Bad table magic number", .kind = FAULT_WRONG_BYTES },
    { "Bad extended magic number", .kind = FAULT_WRONG_BYTES },
    { "Invalid base context checksum", .kind = FAULT_WRONG_BYTES },
    { "Mismatch in unique ID", .kind = FAULT_WRONG_BYTES },
    { "bad block contents", .kind = FAULT_WRONG_BYTES },
    { "bad block handle", .kind = FAULT_WRONG_BYTES },
    { "bad entry in block", .kind = FAULT_WRONG_BYTES },
    { "Corrupt or unsupported", .kind = FAULT_WRONG_FOOTER },
    /* the manifest and CURRENT */
    { "bad record length", .kind = FAULT_WRONG_BYTES },
    { "unknown record type", .kind = FAULT_WRONG_BYTES },
    { "error in middle of record", .kind = FAULT_WRONG_BYTES },
    { "start of fragmented record", .kind = FAULT_WRONG_BYTES },
    { "partial record without end", .kind = FAULT_WRONG_BYTES },
    { "entry in MANIFEST", .kind = FAULT_WRONG_BYTES },
    { "CURRENT file", .kind = FAULT_WRONG_BYTES },
    /* not from RocksDB */
    { "a record is malformed", .kind = FAULT_WRONG_BYTES },
    { "the number of the last batch has", .kind = FAULT_WRONG_BYTES },
    { "is not a memory engine file", .kind = FAULT_WRONG_BYTES },
    { "a bad block in the file", .kind = FAULT_WRONG_BYTES },

    { "Global seqno is required", .kind = FAULT_NEEDS_COPY },
    { "requires flush", .kind = FAULT_NEEDS_FLUSH },
};

uint64_t engine_next_data_file(const char **text)
{
    for (const char *digits; (digits = strpbrk(*text, "123456789")) != NULL;) {
        *text = digits + strspn(digits, "0123456789");
        if (strncmp(*text, ".sst", 4) == 0 && (*text)[4] != '/')
            return strtoull(digits, NULL, 10);
    }
    return 0;
}

bool engine_names_data_file(const char *text, uint64_t number)
{
    for (uint64_t named; (named = engine_next_data_file(&text)) != 0;)
        if (named == number)
            return true;
    return false;
}

static uint64_t number_after(const char *error, const char *word)
{
    const char *at = strstr(error, word);
    return at != NULL ? strtoull(at + strlen(word), NULL, 10) : 0;
}

static void find_file(struct engine_fault *fault, const char *error)
{
    uint64_t manifest = number_after(error, "/MANIFEST-");
    fault->data_file = engine_next_data_file(&(const char *){ error });
    if (fault->data_file != 0)
        snprintf(fault->file, sizeof fault->file, "%06" PRIu64 ".sst", fault->data_file);
    else if (manifest != 0)
        snprintf(fault->file, sizeof fault->file, "MANIFEST-%06" PRIu64, manifest);
    else if (strstr(error, "CURRENT") != NULL)
        snprintf(fault->file, sizeof fault->file, "CURRENT");
}

struct engine_fault engine_fault_of(const char *error)
{
    struct engine_fault fault = { .offset = number_after(error, " offset "),
                                  .length = number_after(error, " len ") };
    for (size_t i = 0; i < sizeof table / sizeof *table; i++) {
        if (strstr(error, table[i].text) == NULL)
            continue;
        if (fault.kind == FAULT_UNKNOWN)
            fault.kind = table[i].kind;
        if (fault.code == ERR_OK)
            fault.code = table[i].code;
    }
    if (fault.code == ERR_OK)
        fault.code = ERR_INTERNAL;
    fault.may_pass_end = fault.length != 0; /* it may have read ahead */
    if (fault.length == 0)
        fault.length = number_after(error, fault.kind == FAULT_SHORT ? ", expected " : " size ");
    find_file(&fault, error);
    return fault;
}
