"""A key-value store after Amazon's Dynamo.  learn/4-dynamo.md explains it, and docs/kvstore.md is the reference."""

from mini_former import keep_former_modules

keep_former_modules(__name__)
