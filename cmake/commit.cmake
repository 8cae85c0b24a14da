# Writes the header that names the commit of a build. Runs at every build, and leaves an equal header untouched.
#
#   cmake -DSOURCE=<the source tree> -DHEADER=<file> -P commit.cmake
#
# The commit is empty if the tree is no git checkout. It ends in + if tracked files differ from it.
set(commit "")
if(EXISTS ${SOURCE}/.git)
  execute_process(COMMAND git describe --always --abbrev=8 --exclude=* --dirty=+ WORKING_DIRECTORY ${SOURCE}
                  OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
file(CONFIGURE OUTPUT ${HEADER} CONTENT "#define FLOTILLA_COMMIT \"${commit}\"\n")
