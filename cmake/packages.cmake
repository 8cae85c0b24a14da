# Everything outside the tree, from Debian packages (docs: CONTRIBUTING.md; the list: scripts/deps.sh).
find_package(PkgConfig REQUIRED)
set(packages libuv libsodium libxxhash)
if(PROJECT_IS_TOP_LEVEL) # else the client libraries alone are built
  list(APPEND packages luajit libprotobuf-c openssl jansson libmicrohttpd libedit liblz4 libzstd rocksdb cmocka)
  find_program(PROTOC_C protoc-c REQUIRED)
endif()
foreach(package IN LISTS packages)
  string(MAKE_C_IDENTIFIER ${package} id)
  pkg_check_modules(${id} REQUIRED IMPORTED_TARGET ${package})
endforeach()
find_package(Threads REQUIRED)
