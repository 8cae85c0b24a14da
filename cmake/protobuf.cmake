# Code that is generated from .proto files. Messages begin in the first column and are not nested (proto/README.md).

# Sets `ret` to the name in lower case, with "_" between its words: RawPutRequest is raw_put_request.
function(snake_case name ret)
  string(REGEX REPLACE "([a-z0-9])([A-Z])" "\\1_\\2" name ${name})
  string(TOLOWER ${name} name)
  set(${ret} ${name} PARENT_SCOPE)
endfunction()

# add_fields(<layer> <file.proto>...): a layer of headers "<layer>/<file>.h" with the number of each field, such as
# PB_RAW_PUT_REQUEST_KEY. It needs no protobuf compiler.
function(add_fields name)
  set(faces ${PROJECT_BINARY_DIR}/faces/${name})
  foreach(proto IN LISTS ARGN)
    file(READ ${proto} text)
    string(REGEX REPLACE "//[^\n]*" "" text "${text}")
    string(REGEX MATCHALL "\nmessage [A-Za-z0-9]+|[a-z0-9_]+ = [0-9]+" parts "${text}")
    set(lines "")
    foreach(part IN LISTS parts)
      if(part MATCHES "^\nmessage (.*)")
        snake_case(${CMAKE_MATCH_1} message)
      else()
        string(REPLACE " =" "" field "${part}")
        string(TOUPPER "${message}_${field}" field)
        string(APPEND lines "#define PB_${field}\n")
      endif()
    endforeach()
    get_filename_component(stem ${proto} NAME_WE)
    file(CONFIGURE OUTPUT ${faces}/${name}/${stem}.h @ONLY CONTENT "/* Generated from ${proto}. */\n#pragma once\n${lines}")
  endforeach()
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${ARGN})
  add_library(layer_${name} INTERFACE)
  set_target_properties(layer_${name} PROPERTIES FACES ${faces})
endfunction()

# add_protos(<layer> <file.proto>...): generates C into the build tree as layer <layer>; includes are
# "<layer>/<file>.h", which calls the struct of each message Pb<Name>, and "<layer>/all.h" for a table of all messages:
#     extern const ProtobufCMessageDescriptor *const <layer>_all[]; extern const size_t <layer>_all_count;
function(add_protos name)
  set(faces ${PROJECT_BINARY_DIR}/faces/${name})
  set(out ${faces}/${name})
  file(MAKE_DIRECTORY ${out})
  set(sources)
  set(inputs)
  set(includes "")
  set(rows "")
  foreach(proto IN LISTS ARGN)
    get_filename_component(stem ${proto} NAME_WE)
    list(APPEND sources ${out}/${stem}.pb-c.c)
    list(APPEND inputs ${CMAKE_CURRENT_SOURCE_DIR}/${proto})
    string(APPEND includes "#include \"${name}/${stem}.pb-c.h\"\n")
    file(STRINGS ${proto} package_line REGEX "^package ")
    string(REPLACE "package " "" package_line "${package_line}")
    string(REGEX MATCHALL "[a-z_]+" words "${package_line}")
    set(package "") # flotilla.kv is flotilla__kv__ before functions, and Flotilla__Kv__ before structs
    set(type_prefix "")
    foreach(word IN LISTS words)
      string(SUBSTRING ${word} 0 1 initial)
      string(SUBSTRING ${word} 1 -1 rest)
      string(TOUPPER ${initial} initial)
      string(APPEND package ${word}__)
      string(APPEND type_prefix ${initial}${rest}__)
    endforeach()
    set(names "")
    file(STRINGS ${proto} messages REGEX "^message ")
    foreach(message IN LISTS messages)
      string(REGEX REPLACE "^message ([A-Za-z0-9]+).*" "\\1" message "${message}")
      snake_case(${message} snake)
      string(APPEND rows "    &${package}${snake}__descriptor,\n")
      string(APPEND names "typedef ${type_prefix}${message} Pb${message};\n"
                          "#define Pb${message}_descriptor ${package}${snake}__descriptor\n")
    endforeach()
    file(CONFIGURE OUTPUT ${out}/${stem}.h @ONLY CONTENT "#pragma once\n#include \"${stem}.pb-c.h\"\n${names}")
  endforeach()
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${inputs})
  file(CONFIGURE OUTPUT ${out}/all.h @ONLY CONTENT "#pragma once
#include <protobuf-c/protobuf-c.h>
extern const ProtobufCMessageDescriptor *const ${name}_all[];
extern const size_t ${name}_all_count;
")
  file(CONFIGURE OUTPUT ${out}/all.c @ONLY CONTENT "#include \"${name}/all.h\"
${includes}const ProtobufCMessageDescriptor *const ${name}_all[] = {
${rows}};
const size_t ${name}_all_count = sizeof ${name}_all / sizeof *${name}_all;
")
  string(REPLACE ".pb-c.c" ".pb-c.h" headers "${sources}")
  # Removes what was generated from files that are no longer listed. The rest stays, or every configure run would rebuild it.
  file(GLOB stale ${out}/*.pb-c.[ch])
  list(REMOVE_ITEM stale ${sources} ${headers})
  if(stale)
    file(REMOVE ${stale})
  endif()
  add_custom_command(OUTPUT ${sources} ${headers}
    COMMAND ${PROTOC_C} --proto_path=${CMAKE_CURRENT_SOURCE_DIR} --c_out=${out} ${inputs}
    DEPENDS ${inputs} VERBATIM COMMENT "protoc-c ${name}")
  add_custom_target(generate_${name} DEPENDS ${sources} ${headers})
  add_library(layer_${name} STATIC ${sources} ${out}/all.c)
  set_target_properties(layer_${name} PROPERTIES FACES ${faces})
  target_include_directories(layer_${name} PRIVATE ${out} ${faces})
  target_compile_options(layer_${name} PRIVATE -Wno-missing-braces -Wno-cast-qual)
  target_link_libraries(layer_${name} PUBLIC PkgConfig::libprotobuf_c)
endfunction()
