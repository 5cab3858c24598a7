"""The report of what TLS costs a broker."""

from bench.tls_cost import Results, lines, measure_in_turns


def test_the_multiple_is_the_quotient_of_the_medians_after_the_warm_up():
    spent_us = {False: iter([900.0, 10.0, 20.0, 40.0]), True: iter([1.0, 30.0, 30.0, 100.0])}
    figures = measure_in_turns(3, {"a row": None}, {"mini": None}, lambda _, __, tls: next(spent_us[tls]), print)
    head, _, row = (" ".join(line.split()) for line in lines(Results("", figures))[-3:])
    assert head == "| | mini plain | mini TLS | mini TLS / plain |"
    assert row == "| a row | 20.0 | 30.0 | 1.50 |"
