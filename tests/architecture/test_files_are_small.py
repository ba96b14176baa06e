from tests.architecture.sources import name, shipped

MAX_LINES = 800  # a longer module has more than one reason to exist


def test_modules_are_small():
    lines = {name(file): file.read_text(encoding="utf-8").count("\n") for file in shipped()}

    assert lines
    assert {file: count for file, count in lines.items() if count > MAX_LINES} == {}
