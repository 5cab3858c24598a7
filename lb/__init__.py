"""A load balancer for TCP, UDP and HTTP.  learn/3-lb.md explains it, and docs/lb.md is the reference."""

from mini_former import keep_former_modules, keep_former_names

keep_former_modules(__name__)

keep_former_names(globals())
