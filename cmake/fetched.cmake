# Flotilla inside another CMake project, by FetchContent or add_subdirectory: its client libraries alone, under the names
# that they have after find_package(flotilla). docs/reference/c-client.md shows how.
include(GNUInstallDirs)
foreach(dir runtime/base runtime/model runtime/sharing runtime/assert runtime/env proto runtime/net client)
  add_subdirectory(${dir} EXCLUDE_FROM_ALL)
endforeach()

# The headers as they are installed: <flotilla/client.h>, ...
set(headers ${PROJECT_BINARY_DIR}/include)
file(MAKE_DIRECTORY ${headers}/flotilla)
foreach(header client/include/flotilla/client.h client/include/flotilla/txn.h client/include/flotilla/watch.h
    client/include/flotilla/snapshot.h client/uv/flotilla_uv.h client/assertion/flotilla_assertion.h)
  get_filename_component(name ${header} NAME)
  file(CREATE_LINK ${PROJECT_SOURCE_DIR}/${header} ${headers}/flotilla/${name} SYMBOLIC)
endforeach()
foreach(library flotilla flotilla_uv flotilla_assertion)
  target_include_directories(lib${library} INTERFACE $<BUILD_INTERFACE:${headers}>)
  add_library(flotilla::${library} ALIAS lib${library})
  # CMake ignores the install rules of the folders above. OPTIONAL: only the libraries that the project uses are built.
  install(TARGETS lib${library} LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} OPTIONAL)
endforeach()
target_link_libraries(libflotilla_uv INTERFACE $<BUILD_INTERFACE:PkgConfig::libuv>) # programs call it themselves

# For find_package(flotilla) after FetchContent_Declare(... OVERRIDE_FIND_PACKAGE).
if(CMAKE_FIND_PACKAGE_REDIRECTS_DIR)
  file(WRITE ${CMAKE_FIND_PACKAGE_REDIRECTS_DIR}/flotilla-extra.cmake "set(flotilla_uv_FOUND TRUE)\n")
endif()
