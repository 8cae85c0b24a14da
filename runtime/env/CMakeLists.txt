# The interface to the operating system, and the code that both of its implementations share.
add_layer(env USES base
  FACE env.h env_ops.h marks.h thread_cpu.h
  SOURCES env.c timer.c address.c file.c)

if(NOT PROJECT_IS_TOP_LEVEL)
  return()
endif()

# Tests of the interface. Only the test programs of the two implementations link them.
add_layer(env_contract USES base env
  LINKS layer_test
  FACE testing/env_contract.h
  SOURCES testing/env_contract.c testing/env_contract_stream.c testing/env_contract_file.c)
