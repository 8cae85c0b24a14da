# Everything outside the tree, from Debian packages (docs: CONTRIBUTING.md; the list: scripts/deps.sh).
find_package(PkgConfig REQUIRED)
# Each library by its name for pkg-config, and by that of its Debian package.
set(packages libuv:libuv1-dev libsodium:libsodium-dev libxxhash:libxxhash-dev)
set(missing "")
if(PROJECT_IS_TOP_LEVEL) # else the client libraries alone are built
  list(APPEND packages luajit:libluajit-5.1-dev libprotobuf-c:libprotobuf-c-dev openssl:libssl-dev jansson:libjansson-dev
    libmicrohttpd:libmicrohttpd-dev libedit:libedit-dev liblz4:liblz4-dev libzstd:libzstd-dev rocksdb:librocksdb-dev
    jemalloc:libjemalloc-dev cmocka:libcmocka-dev)
  find_program(PROTOC_C protoc-c)
  if(NOT PROTOC_C)
    string(APPEND missing "\n  protoc-c (Debian: protobuf-c-compiler)")
  endif()
  find_library(LIBCSV csv) # it has no file for pkg-config
  if(NOT LIBCSV)
    string(APPEND missing "\n  libcsv (Debian: libcsv-dev)")
  endif()
endif()
foreach(names IN LISTS packages)
  string(REPLACE ":" ";" names ${names})
  list(POP_FRONT names package debian)
  string(MAKE_C_IDENTIFIER ${package} id)
  pkg_check_modules(${id} QUIET IMPORTED_TARGET ${package})
  if(NOT ${id}_FOUND)
    string(APPEND missing "\n  ${package} (Debian: ${debian})")
  endif()
endforeach()
if(missing)
  message(FATAL_ERROR "Flotilla needs these, with their headers:${missing}\n"
    "Install them. If they are installed in another prefix, name it in the environment variable CMAKE_PREFIX_PATH.")
endif()
if(rocksdb_VERSION MATCHES "^8\\.[45]\\.") # see engine_rocks_options.c
  message(FATAL_ERROR "With RocksDB ${rocksdb_VERSION} a node would not free the space of deleted keys. "
    "Install RocksDB 7.8 to 8.3, or 8.6 or later.")
endif()
find_package(Threads REQUIRED)

# Debian's static RocksDB reads a fifth faster than its shared one, in which no exported function is inlined.
option(FLOTILLA_STATIC_ROCKSDB "link RocksDB statically if that is possible" ON)
if(PROJECT_IS_TOP_LEVEL AND FLOTILLA_STATIC_ROCKSDB AND NOT FLOTILLA_SANITIZE)
  include(CheckFunctionExists)
  block()
    set(CMAKE_REQUIRED_LIBRARIES ${rocksdb_LIBDIR}/librocksdb.a -l:libstdc++.so.6 snappy z bz2 lz4 zstd m)
    check_function_exists(rocksdb_open HAVE_STATIC_ROCKSDB)
    if(HAVE_STATIC_ROCKSDB)
      set_target_properties(PkgConfig::rocksdb PROPERTIES INTERFACE_LINK_LIBRARIES "${CMAKE_REQUIRED_LIBRARIES}")
    endif()
  endblock()
endif()
