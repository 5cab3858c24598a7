"""Which rows a reader of tooling/status keeps if a list is too long."""

from tooling.status import lb, ratelimit


def test_the_policies_that_deny_are_kept_before_those_that_only_allow(monkeypatch):
    counts = {"idle": (0, 0), "quiet": (2, 0), "everyone": (90, 0), "mine": (3, 7), "mine too": (1, 9)}
    policies = [{"name": name, "allowed": allowed, "denied": denied} for name, (allowed, denied) in counts.items()]
    monkeypatch.setattr(ratelimit, "ask", lambda *_: {"policies": policies})
    assert ratelimit.read(["limiter"], limit=3) == {"policies": policies[2:], "totals": {"policies": 5}}


def test_the_heaviest_backends_are_kept_and_then_the_first_ones():
    weights = {"a": 1, "b": 1, "c": 1, "d": 5}
    backends = [{"address": name, "weight": n, "requests": n, "serving": name == "c"} for name, n in weights.items()]
    (pool,) = lb.with_shares({"pools": [{"backends": backends}]}, limit=2)["pools"]
    assert [(each["address"], each["share"]) for each in pool["backends"]] == [("a", 0.125), ("d", 0.625)]
    assert pool["totals"] == {"backends": 4, "serving": 1, "requests": 8}
