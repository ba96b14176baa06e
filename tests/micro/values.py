"""Values of every type that boards store, as source text."""

SAMPLE = (
    "[21.1, -0.3, 1e20, 2.5e-07, 3.0, -3, 1 << 70, True, None, (), b'\\xff', {'ä': '\\0', 'b': 1, 'a': {}, 'zz': 2}]"
)
