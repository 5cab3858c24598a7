"""Loads the settings from a text and from variables."""

from minirabbit.settings.options import OPTIONS
from serving.readers import read_environment, read_rabbitmq_conf


def load(text="", **environment):
    return OPTIONS.load(read_rabbitmq_conf(text), read_environment(environment, "MINI_RABBIT_", OPTIONS))
