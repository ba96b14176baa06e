"""Coverage-guided fuzzing of one parser, by atheris: see the README beside this."""

import importlib
import logging
import sys
import tempfile
from pathlib import Path

PACKAGES = ["quorate"]


def main():
    try:
        import atheris  # not among the dependencies: it is run by hand
    except ImportError:
        sys.exit("atheris is missing: pip install atheris")
    targets = sorted(
        file.stem for file in Path(__file__).parent.glob("[a-z]*.py") if "\ndef parse(" in file.read_text()
    )
    name, *options = sys.argv[1:] or [""]
    if name not in targets:
        sys.exit(f"usage: python -m tests.fuzz TARGET [OPTIONS OF LIBFUZZER] [FOLDER]; TARGET is one of {targets}")
    with atheris.instrument_imports(include=PACKAGES, enable_loader_override=False):
        target = importlib.import_module(f"tests.fuzz.{name}")
    logging.disable()
    logging.getLogger("quorate").disabled = True
    with tempfile.TemporaryDirectory() as folder:
        for number, sample in enumerate(target.samples()):
            (Path(folder) / f"sample-{number}").write_bytes(sample)
        corpora = [option for option in options if not option.startswith("-")]
        flags = [option for option in options if option.startswith("-")]
        atheris.Setup([sys.argv[0], *flags, *corpora, folder], lambda data: target.parse(data) and None)
        atheris.Fuzz()


main()
