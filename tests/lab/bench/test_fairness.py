"""`mini bench fairness` runs, and reports figures that make sense.  How good they are is not tested."""

from lab.bench import fairness


def test_a_broker_gets_a_line_for_the_flood_and_one_for_each_consumer():
    _, flood, _, *consumers = fairness.run(["minirabbit"], 0.2)
    median, p90, longest = map(float, flood.split()[1:])
    assert 0 <= median <= p90 <= longest
    assert [line[:32].strip() for line in consumers] == ["minirabbit, prefetch 100", "minirabbit, no acks"]
    assert all(int(line.split()[-3].replace(",", "")) > 0 for line in consumers)
