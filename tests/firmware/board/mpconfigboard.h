// The qemu port's options, changed to those of ports/rp2 wherever they affect the heap or the stack.
#include <mpconfigport.h>

#undef MICROPY_MALLOC_USES_ALLOCATED_SIZE
#undef MICROPY_MEM_STATS
#undef MICROPY_WARNINGS
#undef MICROPY_PY_SYS_STDIO_BUFFER
#undef MICROPY_PY_SELECT
#undef MICROPY_PY_TIME
#undef MICROPY_PY_ASYNCIO
#undef MICROPY_VFS_ROM
#undef MICROPY_PY_MACHINE // modules/machine.py stands in
#undef MICROPY_PY_MACHINE_PIN_BASE

#define MICROPY_GC_STACK_ENTRY_TYPE uint16_t
#define MICROPY_ALLOC_PATH_MAX (128)
#define MICROPY_QSTR_BYTES_IN_HASH (1)
#define MICROPY_OPT_COMPUTED_GOTO (1)
#define MICROPY_STACK_CHECK_MARGIN (256)
#define MICROPY_SCHEDULER_DEPTH (8)
#define MICROPY_EMIT_THUMB_ARMV7M (0)
#define MICROPY_EMIT_INLINE_THUMB_FLOAT (0)
#define MICROPY_USE_INTERNAL_ERRNO (1)
#define MICROPY_EPOCH_IS_1970 (1)
#define MICROPY_VFS_ROM (0)
#define MICROPY_PY_OS_URANDOM (1)
#define MICROPY_PY_OS_INCLUDEFILE "urandom.h"

// Unlike ports/rp2, where this static array overflows and each collection then marks the heap again. The result is the
// same, but under emulation that is much of the tests' time.
#define MICROPY_ALLOC_GC_STACK_SIZE (4096)

void host_wait_ms(int32_t timeout_ms);
#define MICROPY_INTERNAL_WFE(timeout_ms) host_wait_ms(timeout_ms)
