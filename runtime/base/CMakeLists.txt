# The lowest layer: bytes, errors, memory, clocks, hashes, codecs. It uses no other layer.
add_layer(base
  LINKS PkgConfig::libxxhash PkgConfig::libsodium m
  TEST_LINKS PkgConfig::jansson PkgConfig::libxxhash
  FACE
    account.h
    arena.h
    array.h
    base64.h
    buf.h
    codec.h
    container.h
    crc32c.h
    decimal.h
    digest.h
    duration.h
    embed.h
    err.h
    fiber.h
    heap.h
    hex.h
    histogram.h
    hlc.h
    jump_hash.h
    key_parts.h
    keys.h
    list.h
    logger.h
    map.h
    msgpack.h
    must.h
    name_list.h
    nearest.h
    password.h
    pb.h
    prefetch.h
    prng.h
    quoted.h
    quotes.h
    sha256.h
    sign.h
    slab.h
    test.h
    u64.h
    units.h amount.h
    utf8.h
    value.h value_json.h value_msgpack.h
  SOURCES
    arena.c
    base64.c
    buf.c
    codec.c
    crc32c.c
    digest.c
    err.c
    fiber.c
    heap.c
    hex.c
    histogram.c
    hlc.c
    jump_hash.c
    key_parts.c
    keys.c
    logger.c
    map.c
    msgpack.c
    nearest.c
    password.c
    pb.c
    prng.c
    quoted.c
    sha256.c
    sign.c
    slab.c
    units.c amount.c
    utf8.c
    value.c
    value_json.c value_msgpack.c value_pack.c
  TESTS
    arena_test.c
    array_test.c
    base64_test.c
    buf_test.c
    codec_test.c
    crc32c_test.c
    digest_test.c
    err_test.c
    heap_test.c
    hex_test.c
    histogram_test.c
    hlc_test.c
    jump_hash_test.c
    key_parts_test.c
    keys_test.c
    list_test.c
    logger_test.c
    map_hash_test.c
    map_test.c
    msgpack_test.c
    must_test.c
    name_list_test.c
    nearest_test.c
    password_test.c
    pb_test.c
    prng_test.c
    quoted_test.c
    sign_test.c
    slab_test.c
    units_test.c
    utf8_test.c
    value_test.c)

if(NOT PROJECT_IS_TOP_LEVEL)
  return()
endif()

# The harness of test.h is a library of its own, so that no product links cmocka.
add_library(layer_test STATIC test.c)
get_target_property(face layer_base FACES)
target_include_directories(layer_test PRIVATE ${face})
target_link_libraries(layer_test PUBLIC layer_base PkgConfig::cmocka)

add_thread_tests(base.hlc_test base.logger_test base.slab_test)
