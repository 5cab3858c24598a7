"""Memory and disk: how much there is, and what the broker does when either runs low."""
