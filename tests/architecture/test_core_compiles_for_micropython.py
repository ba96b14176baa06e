"""MicroPython's own compiler accepts every file that boards run."""

import subprocess

from mpy_cross import mpy_cross

from tests.architecture.sources import boards, core, offenders, storage_and_machines


def compile_for_micropython(file, folder):
    """Returns what the compiler had to say; nothing when it succeeded."""
    compiled = folder / "compiled.mpy"
    compiled.unlink(missing_ok=True)
    command = [mpy_cross, str(file), "-o", str(compiled)]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    if ran.returncode == 0 and compiled.stat().st_size > 0:
        return ""
    return ran.stdout + ran.stderr or f"no output, exit code {ran.returncode}"


def test_every_file_compiles_for_micropython(tmp_path):
    files = core() + storage_and_machines() + boards()

    assert offenders(files, lambda file: compile_for_micropython(file, tmp_path)) == {}


def test_compiler_rejects_syntax_that_micropython_lacks(tmp_path):
    source = tmp_path / "source.py"
    source.write_text("match 1:\n    case 1:\n        pass\n", encoding="utf-8")

    assert "SyntaxError" in compile_for_micropython(source, tmp_path)
