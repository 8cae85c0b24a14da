/*   one mapping    [ guard | stack, which grows to the left | struct fiber ] */
#include "base/fiber.h"

#include <assert.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <ucontext.h>

/* Sanitizers must be told which stack is in use. These are NULL in a program without them. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#define WEAK __attribute__((weak, visibility("default")))
WEAK void __sanitizer_start_switch_fiber(void **saved, const void *bottom, size_t size);
WEAK void __sanitizer_finish_switch_fiber(void *saved, const void **bottom, size_t *size);
WEAK void *__tsan_get_current_fiber(void);
WEAK void *__tsan_create_fiber(unsigned flags);
WEAK void __tsan_destroy_fiber(void *fiber);
WEAK void __tsan_switch_to_fiber(void *fiber, unsigned flags);
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

enum { MAPPING_BYTES = 1 << 20, GUARD_BYTES = 64 << 10 }; /* the second is the largest page */

struct side {
    ucontext_t context;
    const void *stack;
    size_t stack_bytes;
    void *tsan;
};

struct fiber {
    void (*function)(void *user);
    void *user;
    struct side own, caller;
};

static uint8_t *mapping_of(struct fiber *f)
{
    return (uint8_t *)(f + 1) - MAPPING_BYTES;
}

struct fiber *fiber_open(void)
{
    uint8_t *mapping = mmap(NULL, MAPPING_BYTES, PROT_READ | PROT_WRITE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (mapping == MAP_FAILED)
        return NULL;
    if (mprotect(mapping, GUARD_BYTES, PROT_NONE) != 0) {
        munmap(mapping, MAPPING_BYTES);
        return NULL;
    }
    return (struct fiber *)(void *)(mapping + MAPPING_BYTES) - 1;
}

void fiber_close(struct fiber *f)
{
    assert(f->function == NULL);
    if (f->own.tsan != NULL)
        __tsan_destroy_fiber(f->own.tsan);
    munmap(mapping_of(f), MAPPING_BYTES);
}

static void arrive(void *saved, struct side *from)
{
    if (__sanitizer_finish_switch_fiber != NULL)
        __sanitizer_finish_switch_fiber(saved, &from->stack, &from->stack_bytes);
}

static void switch_to(struct side *to, struct side *from)
{
    void *saved = NULL;
    if (__sanitizer_start_switch_fiber != NULL)
        __sanitizer_start_switch_fiber(&saved, to->stack, to->stack_bytes);
    if (to->tsan != NULL)
        __tsan_switch_to_fiber(to->tsan, 0);
    swapcontext(&from->context, &to->context);
    arrive(saved, to);
}

/* makecontext() passes only ints. */
static void serve(uint32_t high, uint32_t low)
{
    struct fiber *f = (struct fiber *)(uintptr_t)((uint64_t)high << 32 | low);
    for (arrive(NULL, &f->caller);; fiber_pause(f)) {
        f->function(f->user);
        f->function = NULL;
    }
}

static void prepare(struct fiber *f)
{
    uint64_t address = (uintptr_t)f;
    getcontext(&f->own.context);
    f->own.stack = f->own.context.uc_stack.ss_sp = mapping_of(f) + GUARD_BYTES;
    f->own.stack_bytes = f->own.context.uc_stack.ss_size = MAPPING_BYTES - GUARD_BYTES - sizeof *f;
    f->own.tsan = __tsan_create_fiber != NULL ? __tsan_create_fiber(0) : NULL;
    makecontext(&f->own.context, (void (*)(void))serve, 2, (uint32_t)(address >> 32),
                (uint32_t)address);
}

void fiber_assign(struct fiber *f, void (*function)(void *user), void *user)
{
    assert(f->function == NULL);
    f->function = function;
    f->user = user;
}

void fiber_run(struct fiber *f)
{
    assert(f->function != NULL);
    if (f->own.stack == NULL)
        prepare(f);
    f->caller.tsan = f->own.tsan != NULL ? __tsan_get_current_fiber() : NULL;
    switch_to(&f->own, &f->caller);
}

bool fiber_has_function(const struct fiber *f)
{
    return f->function != NULL;
}

void fiber_pause(struct fiber *f)
{
    switch_to(&f->caller, &f->own);
}
