# The steps and the plan of `flotilla recover`, without I/O: the command line and the simulator run them.
add_layer(recover USES base
  FACE run.h plan.h stores.h
  SOURCES run.c plan.c stores.c
  TESTS plan_test.c stores_test.c)
