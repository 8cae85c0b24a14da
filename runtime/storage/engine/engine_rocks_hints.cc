/* Insert hints for families that also get range tombstones.
 *
 * Before RocksDB 9.2, a range tombstone that gets a hint corrupts the memtable. A "prefix extractor" decides which keys
 * get one, and ours refuses all keys of such a batch. This file is C++ because the C API cannot set that option. */
#include <cassert>
#include <rocksdb/c.h>
#include <rocksdb/options.h>
#include <rocksdb/version.h>

/* All keys have the empty prefix, so they share one hint. */
static rocksdb_slicetransform_t *extractor_new([[maybe_unused]] bool *writes_range)
{
#if ROCKSDB_MAJOR * 100 + ROCKSDB_MINOR >= 902
    return rocksdb_slicetransform_create_fixed_prefix(0);
#else
    auto prefix_of = [](void *, const char *key, size_t, size_t *ret_len) {
        *ret_len = 0;
        return const_cast<char *>(key);
    };
    auto gets_hint = [](void *has_range, const char *, size_t) -> unsigned char {
        return !*static_cast<bool *>(has_range);
    };
    auto destroy = [](void *) {};
    auto name = [](void *) { return "flotilla.hints"; };
    return rocksdb_slicetransform_create(writes_range, destroy, prefix_of, gets_hint, gets_hint,
                                         name);
#endif
}

/* The extractor is set as that of the bloom filters, and is then moved. The asserts check that a rocksdb_options_t is
 * still a struct whose only member is the Options. */
extern "C" void engine_rocks_add_hints(rocksdb_options_t *options, bool *writes_range)
{
    auto *inner = reinterpret_cast<rocksdb::Options *>(options);
    assert(!inner->prefix_extractor && !inner->memtable_insert_with_hint_prefix_extractor);
    rocksdb_options_set_prefix_extractor(options, extractor_new(writes_range));
    assert(inner->prefix_extractor);
    inner->prefix_extractor.swap(inner->memtable_insert_with_hint_prefix_extractor);
}
