# Debian wants man pages compressed. CPack runs this when it has laid out the files of the packages.
file(GLOB_RECURSE pages ${CPACK_TEMPORARY_DIRECTORY}/*/flotilla.1)
execute_process(COMMAND gzip -9n ${pages} COMMAND_ERROR_IS_FATAL ANY)
