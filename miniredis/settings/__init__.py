"""The directives of redis.conf."""
