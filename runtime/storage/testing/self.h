/* exec_self(arguments...): replaces the process with a new run of this test program. */
#pragma once
#include <errno.h>
#include <unistd.h>

#ifdef EMULATOR /* the kernel cannot run the program */
#define exec_self(...)                                                                             \
    execlp(EMULATOR, EMULATOR, program_invocation_name, __VA_ARGS__, (char *)NULL)
#else
#define exec_self(...) execl("/proc/self/exe", "child", __VA_ARGS__, (char *)NULL)
#endif
