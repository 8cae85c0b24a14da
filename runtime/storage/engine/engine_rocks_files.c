/* Whole data files enter and leave RocksDB (docs/internals/decisions/0004-bulk-data-moves-as-files.md).
 *
 *   PATH --hard link--> PATH.link --RocksDB moves it--> db/000123.sst       if the database has none of its keys
 *   PATH --------------RocksDB copies it-------------> db/000123.sst       otherwise
 *
 * A file that hides older rows or tombstones needs a sequence number. RocksDB 7.8 writes that number into the file,
 * and its C API cannot prevent this. PATH must stay intact for another try after a crash, so such a file is copied. */
#include <rocksdb/c.h>
#include <unistd.h>

#include "base/must.h"
#include "engine_int.h"
#include "engine_rocks.h"
#include "storage/engine_fault.h"

/* ---- Writing ---- */

struct engine_file {
    rocksdb_sstfilewriter_t *rows;
};

static err_t result_of_write(char *text, struct err *e)
{
    return text == NULL ? ERR_OK : engine_rocks_error(e, text, "could not write a data file");
}

err_t engine_rocks_file_new(struct engine *engine, const char *path, struct engine_file **ret,
                            struct err *e)
{
    char *text = NULL;
    struct engine_file *file = must_malloc(sizeof *file);
    rocksdb_envoptions_t *options = must_have(rocksdb_envoptions_create());
    file->rows = must_have(rocksdb_sstfilewriter_create(options, engine->file_options));
    rocksdb_envoptions_destroy(options);
    rocksdb_sstfilewriter_open(file->rows, path, &text);
    if (text == NULL)
        *ret = file;
    else
        engine_rocks_file_free(file);
    return result_of_write(text, e);
}

err_t engine_rocks_file_put(struct engine_file *file, struct bytes key, struct bytes value,
                            struct err *e)
{
    char *text = NULL;
    rocksdb_sstfilewriter_put(file->rows, (const char *)key.data, key.len, (const char *)value.data,
                              value.len, &text);
    return result_of_write(text, e);
}

err_t engine_rocks_file_finish(struct engine_file *file, struct err *e)
{
    char *text = NULL;
    rocksdb_sstfilewriter_finish(file->rows, &text);
    return result_of_write(text, e);
}

void engine_rocks_file_free(struct engine_file *file)
{
    if (file != NULL)
        rocksdb_sstfilewriter_destroy(file->rows);
    free(file);
}

/* ---- Ingesting ---- */

/* Moves or copies the file into the database. ERR_CONFLICT: it can only be copied. */
static err_t add_file(struct engine *engine, enum engine_family family, const char *path,
                      bool moves, struct err *e)
{
    char *text = NULL;
    rocksdb_ingestexternalfileoptions_t *options =
        must_have(rocksdb_ingestexternalfileoptions_create());
    rocksdb_ingestexternalfileoptions_set_move_files(options, moves);
    rocksdb_ingestexternalfileoptions_set_allow_global_seqno(options, !moves);
    /* all regions would wait for such a flush */
    rocksdb_ingestexternalfileoptions_set_allow_blocking_flush(options, false);
    rocksdb_ingest_external_file_cf(engine->db, engine->handles[family], &path, 1, options, &text);
    rocksdb_ingestexternalfileoptions_destroy(options);
    if (text == NULL)
        return ERR_OK;
    enum engine_fault_kind kind = engine_fault_of(text).kind;
    bool needs_number = kind == FAULT_NEEDS_COPY;
    bool needs_flush = kind == FAULT_NEEDS_FLUSH; /* for a marker of engine_rocks_space.c */
    err_t rc = engine_rocks_error(e, text, "could not ingest a data file");
    if (needs_flush)
        (void)!engine_rocks_request_flush(engine, NULL); /* for the next try */
    /* If a shortage has also stopped the database, the next write reports that. */
    return needs_number ? ERR_CONFLICT : needs_flush || err_is_shortage(rc) ? ERR_DISK_FULL : rc;
}

/* Calls link() itself, because RocksDB only ever works on the real file system. */
static err_t link_file(struct engine *engine, enum engine_family family, const char *path,
                       struct err *e)
{
    char *second = must_format("%s.link", path);
    (void)!env_remove(engine->env, second, NULL); /* a crash may have left it */
    err_t rc = link(path, second) == 0 ? add_file(engine, family, second, /* moves */ true, e)
                                       : ERR_CONFLICT; /* not every file system has hard links */
    if (rc != ERR_OK)
        (void)!env_remove(engine->env, second, NULL);
    free(second);
    return rc;
}

err_t engine_rocks_ingest(struct engine *engine, enum engine_family family, const char *path,
                          struct err *e)
{
    err_t rc = engine_rocks.flush(engine, e);
    if (rc == ERR_OK)
        rc = link_file(engine, family, path, e);
    if (rc != ERR_CONFLICT)
        return rc;
    struct disk_account *account = engine->front.tables.account;
    uint64_t claim;
    rc = engine_claim_copy(account, engine->env, path, engine_rocks_unflushed_bytes(engine), &claim,
                           e);
    if (rc != ERR_OK)
        return rc;
    rc = add_file(engine, family, path, /* moves */ false, e);
    disk_account_settle(account, claim);
    return rc;
}

/* ---- Reading ---- */

uint64_t engine_rocks_bytes_within(struct engine *engine, enum engine_family family,
                                   struct bytes start, struct bytes end)
{
    const char *from = (const char *)start.data, *to = (const char *)end.data;
    char *error = NULL;
    uint64_t bytes = 0;
    if (bytes_compare(start, end) < 0)
        rocksdb_approximate_sizes_cf(engine->db, engine->handles[family], 1, &from, &start.len, &to,
                                     &end.len, &bytes, &error);
    rocksdb_free(error);
    return bytes;
}

/* Makes RocksDB open the file. Only if it `reads` the first row does it report an error. */
static err_t open_file(struct engine *engine, enum engine_family family,
                       const struct garbage_file *file, bool reads, struct err *e)
{
    struct buf end = { 0 };
    struct engine_iter *rows;
    struct bytes key, value;
    err_t rc = ERR_OK;
    must_append(&end, file->smallest);
    must_append(&end, bytes_from("", 1));
    struct engine_scan scan = {
        .family = family, .start = file->smallest, .end = buf_bytes(&end), .is_bulk = true
    };
    if (reads || bytes_equal(file->smallest, file->largest) /* its size needs no index */) {
        must(engine_rocks_scan(engine, &scan, &rows, NULL));
        (void)engine_rocks_iter_next(rows, &key, &value);
        rc = engine_rocks_iter_error(rows, reads ? e : NULL);
        engine_rocks_iter_close(rows);
    } else
        (void)engine_rocks_bytes_within(engine, family, scan.start, scan.end);
    buf_free(&end);
    return reads ? rc : ERR_OK;
}

/* With any limit on open files, RocksDB itself opens and checks only 16. But a store must not serve with a file that it
 * cannot open, and an open file stays readable if somebody deletes it. */
err_t engine_rocks_open_files(struct engine *engine, uint32_t most, struct err *e)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(engine->db);
    err_t rc = ERR_OK;
    for (enum engine_family family = 0; family < ENGINE_FAMILIES && rc == ERR_OK; family++) {
        struct garbage_tree tree = engine_rocks_tree(engine, family, all);
        for (size_t i = 0; i < tree.count && most > 0; i++, most--)
            (void)open_file(engine, family, &tree.files[i], /* reads */ false, NULL);
        /* NULL if a file is unreadable; only a read says which one, and why */
        char *properties = rocksdb_property_value_cf(engine->db, engine->handles[family],
                                                     "rocksdb.aggregated-table-properties");
        for (size_t i = 0; i < tree.count && properties == NULL && rc == ERR_OK; i++)
            rc = open_file(engine, family, &tree.files[i], /* reads */ true, e);
        rocksdb_free(properties);
        free(tree.files);
    }
    rocksdb_livefiles_destroy(all);
    return rc;
}

/* ---- Dropping ---- */

static int by_last_key(const void *a, const void *b)
{
    return bytes_compare(((const struct garbage_file *)a)->largest,
                         ((const struct garbage_file *)b)->largest);
}

/* Counts the files within the range. Sets `last` to the last key of the first `few`. RocksDB drops no files of
 * level 0. */
static size_t find_files(struct engine *engine, enum engine_family family, struct bytes start,
                         struct bytes end, size_t few, struct buf *last)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(engine->db);
    struct garbage_tree tree = engine_rocks_tree(engine, family, all);
    size_t count = 0;
    for (const struct garbage_file *f = tree.files; f < tree.files + tree.count; f++)
        if (f->level > 0 && bytes_compare(f->smallest, start) >= 0 &&
            bytes_compare(f->largest, end) < 0)
            tree.files[count++] = *f;
    if (count > 0 && last != NULL) {
        qsort(tree.files, count, sizeof *tree.files, by_last_key);
        must_append(last, tree.files[(count < few ? count : few) - 1].largest);
    }
    free(tree.files);
    rocksdb_livefiles_destroy(all);
    return count;
}

size_t engine_rocks_files_within(struct engine *engine, enum engine_family family,
                                 struct bytes start, struct bytes end)
{
    return find_files(engine, family, start, end, /* few */ 0, /* last */ NULL);
}

/* RocksDB includes the end of the range that it is given, so it gets `last`, which is below `end`. That spares the row
 * at `end`. */
static err_t drop_first(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, size_t few, size_t *found, struct err *e)
{
    struct buf last = { 0 };
    struct engine_iter *holder = NULL; /* leaves the slow unlink() to a thread of RocksDB */
    char *text = NULL;
    *found = find_files(engine, family, start, end, few, &last);
    if (last.len > 0 && engine_rocks.scan(engine, family, start, end, &holder, NULL) == ERR_OK)
        rocksdb_delete_file_in_range_cf(engine->db, engine->handles[family],
                                        (const char *)start.data, start.len,
                                        (const char *)last.data, last.len, &text);
    engine_rocks.iter_close(holder);
    buf_free(&last);
    return text == NULL ? ERR_OK : engine_rocks_error(e, text, "could not delete data files");
}

/* The thread that deletes files also flushes, so it must not get thousands at once. But the first few stay if they are
 * being compacted. */
err_t engine_rocks_drop_files(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct err *e)
{
    enum { FEW = 16 };
    if (engine_rocks_property(engine, ROCKS_SNAPSHOTS) > 0) /* RocksDB would ignore them */
        return ERR_UNAVAILABLE;
    for (size_t few = FEW, found;; few *= 2) {
        err_t rc = drop_first(engine, family, start, end, few, &found, e);
        if (rc != ERR_OK || few >= found ||
            engine_rocks_files_within(engine, family, start, end) < found)
            return rc;
    }
}
