# The toolchain for a cross-build on Debian, with the packages of `scripts/deps.sh arm64`.
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
set(CMAKE_C_COMPILER clang-22) # Debian's cross GCC is too old, and only supplies the linker and the start files
set(CMAKE_C_COMPILER_TARGET aarch64-linux-gnu)
set(QEMU_CPU neoverse-n1) # the default CPU signs pointers, which is slow
set(CMAKE_CROSSCOMPILING_EMULATOR qemu-aarch64 -cpu ${QEMU_CPU})
set(ENV{PKG_CONFIG_LIBDIR} /usr/lib/aarch64-linux-gnu/pkgconfig:/usr/share/pkgconfig)
