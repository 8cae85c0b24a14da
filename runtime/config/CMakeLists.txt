# A node's configuration: the schema of its options, and files that are checked against it.
add_layer(config USES base model sharing env pd script TEST_USES uv
  FACE budget.h cgroup.h config.h founding.h labels.h load.h machine.h
  SOURCES budget.c cgroup.c config.c founding.c labels.c lines.c load.c machine.c overrides.c schema_check.c
  TESTS cgroup_test.c config_test.c lines_test.c load_test.c machine_test.c overrides_test.c schema_check_test.c)
embed_files(layer_config config_files ${CMAKE_SOURCE_DIR}/config schema.lua)

# The program generate_options writes config/options.h, with struct config, from config/schema.lua. add_layer() deletes
# the folder of public headers each time cmake runs, so that folder has only a link to the generated header. Otherwise
# everything that includes the header would be compiled again.
get_target_property(include_dirs layer_config INCLUDE_DIRECTORIES)
add_executable(generate_options generate_options.c schema_check.c lines.c)
target_include_directories(generate_options PRIVATE ${include_dirs})
target_link_libraries(generate_options PRIVATE layer_script layer_env layer_base)
set(generated ${CMAKE_CURRENT_BINARY_DIR}/options.h)
get_target_property(public_headers layer_config FACES)
add_custom_command(OUTPUT ${generated} BYPRODUCTS ${public_headers}/config/options.h
  COMMAND generate_options ${CMAKE_SOURCE_DIR}/config/schema.lua ${generated}.new
  COMMAND ${CMAKE_COMMAND} -E copy_if_different ${generated}.new ${generated} # the program changes more often than its output
  DEPENDS generate_options ${CMAKE_SOURCE_DIR}/config/schema.lua)
target_sources(layer_config PRIVATE ${generated})
file(CREATE_LINK ${generated} ${public_headers}/config/options.h SYMBOLIC)
