# No program has this file, but it is compiled and linted like the others.
add_library(reach_lua_lines OBJECT lua_lines.c)
target_link_libraries(reach_lua_lines PRIVATE PkgConfig::luajit)
