"""Prints what a member needs on the emulated firmware: `python -m tests.firmware.measure mpy 190`."""

import argparse
import sys
from pathlib import Path

from tests.firmware import build
from tests.firmware.emulator import KB, PICO_W_STACK_BYTES, Network
from tests.firmware.mesh import MAIN, BoardError, installation, mesh_of
from tests.firmware.workload import SETTINGS, Workload

ORDER_MODULES = """
import sys
def closure(module):
    sys.modules.clear()
    __import__(module)
    return len(sys.modules), module
print([module for _, module in sorted(map(closure, {}))])
"""
WEIGH_MODULES = """
import gc
for module in {}:
    gc.collect()
    before = gc.mem_alloc()
    __import__(module)
    gc.collect()
    print(gc.mem_alloc() - before, module)
"""
STAND_INS = {"machine", "network", "probe"}


def report(mesh, moment):
    print(f"{moment}, after {mesh.network.now_us / 1e6:.0f} s of virtual time")
    for id, board in mesh.boards.items():
        shared = board.shared
        print(
            f"  {id}: heap {shared.used_bytes / KB:.1f} KB, peak {shared.peak_bytes / KB:.1f} KB,"
            f" smallest gap {shared.smallest_gap_bytes / KB:.1f} KB, C stack {board.stack_peak_bytes} bytes,"
            f" {len(board.memory_errors)} MemoryErrors",
            flush=True,
        )


def collect(mesh):
    """Collect garbage on every board, and return the modules that any of them has loaded."""
    return sorted({module for id in mesh.running() for module in mesh.call(id, "collect")} - STAND_INS)


def run_alone(route, checkout, program):
    """Return what a program prints on one board with plenty of memory."""
    image, files = installation(route, checkout)
    with Network() as network:
        board = network.add(image, {**files, "main.py": program.encode()}, 900 * KB, 32 * KB)
        board.power_on()
        network.run(1)
        return board.console


def report_modules(route, checkout, modules):
    """Print the heap that each module takes, by importing it after all that it depends on."""
    ordered = run_alone(route, checkout, ORDER_MODULES.format(modules)).strip()
    rows = [line.split() for line in run_alone(route, checkout, WEIGH_MODULES.format(ordered)).splitlines()]
    for size, module in sorted(((int(size), module) for size, module in rows), reverse=True):
        print(f"{size:8} {module}")
    print(f"{sum(int(size) for size, _ in rows):8} bytes in all; a module that grows the table of names pays for it")


def main():
    parser = argparse.ArgumentParser(
        description="Run three emulated boards. The heap is measured after each collection: the peak is the most that"
        " was live, and the smallest gap is the least that one allocation could have had."
    )
    parser.add_argument("route", choices=("mpy", "frozen"))
    parser.add_argument("free_kb", type=int, help="free heap before main.py")
    parser.add_argument("--puts", type=int, default=0, help="fill the map, install a snapshot, and go on to so many")
    parser.add_argument("--modules", action="store_true", help="show the heap by module")
    parser.add_argument("--main", type=Path, help="the boards' main.py")
    parser.add_argument("--stack", type=int, default=PICO_W_STACK_BYTES, help="a lower limit shows the deep calls")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--checkout", type=Path, default=build.CHECKOUT, help="measure another version")
    options = parser.parse_args()
    program = options.main.read_bytes() if options.main else MAIN
    checkout = options.checkout.resolve()
    with mesh_of(
        options.route, options.free_kb * KB, program, options.seed, options.stack, checkout, **SETTINGS
    ) as mesh:
        workload = Workload(mesh)
        try:
            mesh.leader()
            workload.put("large", 400)
            modules = collect(mesh)
            report(mesh, "one put")
            print("loaded:", *modules)
            if options.modules:
                report_modules(options.route, checkout, modules)
            if options.puts:
                workload.run(options.puts)
                later = set(collect(mesh)) - set(modules)
                report(mesh, f"{workload.puts} puts, {len(workload.stored)} keys")
                print("loaded later:", *sorted(later))
        except (AssertionError, BoardError) as error:
            report(mesh, f"failed at put {workload.puts}")
            sys.exit(f"{error}\n{mesh.describe() if isinstance(error, BoardError) else ''}")
        if mesh.memory_errors():
            sys.exit(mesh.describe())


if __name__ == "__main__":
    main()
