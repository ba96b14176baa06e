from tests.architecture.sources import boards, core, offenders
from tests.architecture.subset import RULES, violations


def test_core_uses_only_the_allowed_python_subset():
    assert offenders(core() + boards(), lambda file: violations(file.read_text(encoding="utf-8"))) == {}


def test_each_rule_catches_its_bad_samples():
    assert [(rule.name, text) for rule in RULES for text in rule.bad if not violations(text, [rule])] == []


def test_no_rule_rejects_a_good_sample():
    assert {text: found for rule in RULES for text in rule.good if (found := violations(text))} == {}
