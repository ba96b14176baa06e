// Starts as a Pico W does, with _boot.py, boot.py and main.py, and reports what happens to the heap.
#include <string.h>

#include "py/cstack.h"
#include "py/gc.h"
#include "py/objarray.h"
#include "py/runtime.h"
#include "shared/runtime/gchelper.h"
#include "shared/runtime/pyexec.h"

#include "host.h"

#define BOOT_BYTES (16 * 1024) // more than the file system and the stand-ins need
#define BLOCK_BYTES MICROPY_BYTES_PER_GC_BLOCK

extern uint8_t _estack[], heap[], upload[];

static size_t free_blocks, largest_gap_blocks; // after the last collection
static bool is_measuring;

MP_REGISTER_ROOT_POINTER(void *ballast);

// Occupies the heap until exactly `shared.free_bytes` are left.
static void load_ballast(void) {
    gc_collect();
    MP_STATE_VM(ballast) = m_malloc0(free_blocks * BLOCK_BYTES - shared.free_bytes);
    shared.smallest_gap_bytes = shared.free_bytes;
    is_measuring = true;
}

int main(int argc, char **argv) {
    host_connect();
    host_wait_ms(0);
    mp_cstack_init_with_top(_estack, shared.stack_bytes);
    gc_init(heap, heap + (shared.free_bytes + BOOT_BYTES) / 128 * 131); // the collector's tables take 3 bits a block
    mp_init();
    mp_obj_list_append(mp_sys_path, MP_OBJ_NEW_QSTR(qstr_from_str("/lib")));
    pyexec_frozen_module("_boot.py", false);
    if (shared.upload_bytes) {
        host_halt(pyexec_frozen_module("_install.py", false) == 1 ? "installed" : "not installed");
    }
    load_ballast();
    pyexec_file_if_exists("boot.py");
    host_halt(pyexec_file_if_exists("main.py") & PYEXEC_FORCED_EXIT ? "soft reset" : "main.py ended");
}

// Like gc_info, but several times faster. Inlined, it would enlarge the frame of gc_collect, which tests measure.
static MP_NOINLINE void count_free_blocks(void) {
    const uint8_t *table = MP_STATE_MEM(area).gc_alloc_table_start; // two bits a block, which are 0 if it is free
    const uint8_t *end = table + MP_STATE_MEM(area).gc_alloc_table_byte_len;
    size_t total = 0, largest = 0, gap = 0;
    for (; table < end; table++) {
        unsigned used = (*table | *table >> 1) & 0x55;
        if (used == 0) {
            gap += 4;
        } else if (used != 0x55 || gap) {
            for (int block = 0; block < 4; block++, used >>= 2) {
                if (used & 1) {
                    total += gap;
                    largest = MAX(largest, gap);
                    gap = 0;
                } else {
                    gap++;
                }
            }
        }
    }
    free_blocks = total + gap;
    largest_gap_blocks = MAX(largest, gap);
}

void gc_collect(void) {
    gc_collect_start();
    gc_helper_collect_regs_and_stack();
    gc_collect_end();
    count_free_blocks();
    if (is_measuring) {
        shared.used_bytes = shared.free_bytes - MIN(free_blocks * BLOCK_BYTES, shared.free_bytes);
        shared.peak_bytes = MAX(shared.peak_bytes, shared.used_bytes);
        shared.smallest_gap_bytes = MIN(shared.smallest_gap_bytes, largest_gap_blocks * BLOCK_BYTES);
    }
}

void nlr_jump_fail(void *exception) {
    host_halt("uncaught exception");
}

// The linker routes two of the interpreter's functions through here, so the host sees every MemoryError and every
// stack overflow, with its traceback, even if the program catches it.
NORETURN void __real_m_malloc_fail(size_t bytes);
void __real_mp_obj_exception_add_traceback(mp_obj_t exception, qstr file, size_t line, qstr function);

NORETURN void __wrap_m_malloc_fail(size_t bytes) {
    host_send(OUT_OF_MEMORY, bytes, 0, NULL, 0);
    __real_m_malloc_fail(bytes);
}

void __wrap_mp_obj_exception_add_traceback(mp_obj_t exception, qstr file, size_t line, qstr function) {
    const mp_obj_type_t *type = mp_obj_get_type(exception);
    if (type == &mp_type_MemoryError || type == &mp_type_RuntimeError) {
        static char text[256];
        static vstr_t place;
        vstr_init_fixed_buf(&place, sizeof text, text);
        vstr_printf(&place, "%q in %q: %q", type->name, file, function);
        host_send(TRACEBACK, 0, 0, place.buf, place.len);
    }
    __real_mp_obj_exception_add_traceback(exception, file, line, function);
}

// The module `emulator`, for the Python files in modules/.

static mp_obj_t emulator_upload(void) {
    return mp_obj_new_memoryview('B', shared.upload_bytes, upload);
}
static MP_DEFINE_CONST_FUN_OBJ_0(emulator_upload_obj, emulator_upload);

static mp_obj_t emulator_set_pin(mp_obj_t name, mp_obj_t level) {
    const char *text = mp_obj_str_get_str(name);
    host_send(PIN, mp_obj_is_true(level), 0, text, strlen(text));
    return mp_const_none;
}
static MP_DEFINE_CONST_FUN_OBJ_2(emulator_set_pin_obj, emulator_set_pin);

// Finds an object by its class, so that the probe needs no hook in the program that it observes.
static mp_obj_t emulator_instance_of(mp_obj_t type) {
    for (uint8_t *block = MP_STATE_MEM(area).gc_pool_start; block < MP_STATE_MEM(area).gc_pool_end; block += BLOCK_BYTES) {
        if (*(mp_obj_t *)block == type && gc_nbytes(block) == BLOCK_BYTES) {
            return block;
        }
    }
    return mp_const_none;
}
static MP_DEFINE_CONST_FUN_OBJ_1(emulator_instance_of_obj, emulator_instance_of);

static const mp_obj_base_t flash_obj = {&flash_type};

static const mp_rom_map_elem_t emulator_globals_table[] = {
    {MP_ROM_QSTR(MP_QSTR___name__), MP_ROM_QSTR(MP_QSTR_emulator)},
    {MP_ROM_QSTR(MP_QSTR_flash), MP_ROM_PTR(&flash_obj)},
    {MP_ROM_QSTR(MP_QSTR_upload), MP_ROM_PTR(&emulator_upload_obj)},
    {MP_ROM_QSTR(MP_QSTR_set_pin), MP_ROM_PTR(&emulator_set_pin_obj)},
    {MP_ROM_QSTR(MP_QSTR_instance_of), MP_ROM_PTR(&emulator_instance_of_obj)},
};
static MP_DEFINE_CONST_DICT(emulator_globals, emulator_globals_table);

const mp_obj_module_t emulator_module = {{&mp_type_module}, (mp_obj_dict_t *)&emulator_globals};
MP_REGISTER_MODULE(MP_QSTR_emulator, emulator_module);
