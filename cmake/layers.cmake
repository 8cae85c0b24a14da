# Sets `ret` to the name of a test within its layer: kv/kv_test.c is kv_test, and hashed/page_test.c is hashed_page_test.
# Further arguments are folders that do not become part of a name.
function(test_name source ret)
  get_filename_component(folder ${source} DIRECTORY)
  get_filename_component(name ${source} NAME_WE)
  if(folder AND NOT folder IN_LIST ARGN AND NOT name MATCHES "^${folder}_")
    set(name ${folder}_${name})
  endif()
  set(${ret} ${name} PARENT_SCOPE)
endfunction()

# A layer is one static library that sees the face headers of the layers it names in USES and nothing else.
# A header is included as "layer/face.h": a symbolic link farm per layer in the build tree makes that the only way.
#
#   add_layer(<name> USES <layers> TEST_USES <layers> LINKS <libs> TEST_LINKS <libs>
#             GROUPS <folders> FACE <headers> SOURCES <c> TESTS <c>)
#
# TESTS: one program per file, with the layer's own sight plus TEST_USES. Inside a layer, its other headers are
# included by their path in its folder ("wal/wal_int.h"); a face header always with its layer and without its
# folder ("storage/engine.h"). GROUPS: folders that only sort files by subject; the names of tests leave them out.
function(add_layer name)
  cmake_parse_arguments(L "" "" "USES;TEST_USES;LINKS;TEST_LINKS;GROUPS;FACE;SOURCES;TESTS" ${ARGN})
  if(L_UNPARSED_ARGUMENTS)
    message(FATAL_ERROR "add_layer(${name}): unknown words: ${L_UNPARSED_ARGUMENTS}")
  endif()
  set(me layer_${name}) # never a bare `uv` or `raft`: -luv and -lraft exist
  set(faces ${PROJECT_BINARY_DIR}/faces/${name})
  file(REMOVE_RECURSE ${faces}) # or a header that left FACE stays visible
  file(MAKE_DIRECTORY ${faces}/${name})
  foreach(header IN LISTS L_FACE)
    get_filename_component(face ${header} NAME)
    file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR}/${header} ${faces}/${name}/${face} SYMBOLIC)
  endforeach()
  add_library(${me} STATIC ${L_SOURCES})
  set_target_properties(${me} PROPERTIES FACES ${faces} LINKER_LANGUAGE C)
  set_property(GLOBAL APPEND PROPERTY LAYERS ${me})
  set(sees ${faces})
  foreach(below IN LISTS L_USES)
    if(NOT TARGET layer_${below})
      message(FATAL_ERROR "layer '${name}' uses '${below}', which is not below it")
    endif()
    get_target_property(face layer_${below} FACES)
    list(APPEND sees ${face})
    target_link_libraries(${me} PUBLIC layer_${below})
  endforeach()
  target_include_directories(${me} PRIVATE ${sees} ${CMAKE_CURRENT_SOURCE_DIR}) # PRIVATE: USES is not inherited
  target_link_libraries(${me} PRIVATE ${L_LINKS})
  if(NOT PROJECT_IS_TOP_LEVEL) # cmake/fetched.cmake
    return()
  endif()
  foreach(test IN LISTS L_TESTS)
    test_name(${test} t ${L_GROUPS})
    add_executable(${name}_${t} ${test})
    # Optimising a fixture takes longer than running it. Without inlining, gcc takes a buffer's address for a read of it.
    target_compile_options(${name}_${t} PRIVATE -O0 $<$<C_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
    target_link_options(${name}_${t} PRIVATE ${FAST_LINKER})
    target_include_directories(${name}_${t} PRIVATE ${sees} ${CMAKE_CURRENT_SOURCE_DIR})
    target_link_libraries(${name}_${t} PRIVATE ${me} layer_test ${L_TEST_LINKS} Threads::Threads)
    foreach(also IN LISTS L_TEST_USES)
      get_target_property(face layer_${also} FACES)
      target_include_directories(${name}_${t} PRIVATE ${face})
      target_link_libraries(${name}_${t} PRIVATE layer_${also})
    endforeach()
    add_test(NAME ${name}.${t} COMMAND ${name}_${t})
    set_tests_properties(${name}.${t} PROPERTIES LABELS unit TIMEOUT 240 SKIP_RETURN_CODE 77
                         ENVIRONMENT "FLOTILLA_SOURCE=${CMAKE_SOURCE_DIR}")
    if(CMAKE_CROSSCOMPILING_EMULATOR)
      list(GET CMAKE_CROSSCOMPILING_EMULATOR 0 emulator)
      target_compile_definitions(${name}_${t} PRIVATE EMULATOR="${emulator}")
      set_tests_properties(${name}.${t} PROPERTIES TIMEOUT 2400)
      set_property(TEST ${name}.${t} APPEND PROPERTY ENVIRONMENT QEMU_CPU=${QEMU_CPU}) # for its children
    endif()
  endforeach()
endfunction()
