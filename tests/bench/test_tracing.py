"""The tracing overhead benchmark: the cost grows with the share of traced commands."""

from click.testing import CliRunner

from bench.tracing import Member, main


def test_traced_command_costs_more_than_an_untraced_one():
    few, all_of_them = Member(0.01), Member(1.0)

    assert 0 < few.lead(2560) < all_of_them.lead(2560)
    assert 0 < few.follow(2560) < all_of_them.follow(2560)


def test_command_prints_the_tracing_overhead():
    ran = CliRunner().invoke(main, ["--commands", "640"])

    assert ran.exit_code in (0, 1), ran.output
    assert "Traces take" in ran.output
