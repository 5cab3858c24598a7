"""Modules that have moved can still be imported by their former names.

Both names give the same module object, so classes compare equal and a patch under one name is seen under the other.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED = {
    "minikafka.broker_options": "minikafka.settings.broker_options",
    "minikafka.effective": "minikafka.settings.effective",
    "minikafka.feature_options": "minikafka.settings.feature_options",
    "minikafka.group_options": "minikafka.settings.group_options",
    "minikafka.java_values": "minikafka.settings.java_values",
    "minikafka.kinds": "minikafka.settings.kinds",
    "minikafka.log_settings": "minikafka.settings.log_settings",
    "minikafka.options": "minikafka.settings.options",
    "minikafka.security_options": "minikafka.settings.security_options",
    "minikafka.setting_rules": "minikafka.settings.setting_rules",
    "minikafka.silent_options": "minikafka.settings.silent_options",
    "minikafka.topic_options": "minikafka.settings.topic_options",
    "cli.balancing_plot": "testbeds.lessons.balancing_plot",
    "cli.balancing_stage": "testbeds.lessons.balancing_stage",
    "cli.campaign": "testbeds.campaign",
    "cli.hashing_stage": "testbeds.lessons.hashing_stage",
    "cli.idempotency_stage": "testbeds.idempotency_shop",
    "cli.kafka_folders": "testbeds.kafka_folders",
    "cli.kafka_stage": "testbeds.lessons.kafka_stage",
    "cli.kafka_transactions": "testbeds.kafka_transactions",
    "cli.kv_stage": "testbeds.lessons.kv_stage",
    "cli.raft_stage": "testbeds.lessons.raft_stage",
    "cli.simulate_idempotency": "testbeds.simulate_idempotency",
    "cli.simulate_kafka": "testbeds.simulate_kafka",
    "cli.simulate_kv": "testbeds.simulate_kv",
    "cli.simulate_lb": "testbeds.simulate_lb",
    "cli.simulate_rabbit": "testbeds.simulate_rabbit",
    "cli.simulate_raft": "testbeds.simulate_raft",
    "cli.simulate_ratelimit": "testbeds.simulate_ratelimit",
    "cli.simulated_kafka": "testbeds.kafka_cluster",
    "cli.simulated_kv": "testbeds.kv_cluster",
    "cli.simulated_rabbit": "testbeds.rabbit_host",
    "cli.simulated_redis": "testbeds.redis_host",
    "cli.watched_kafka": "testbeds.kafka_invariants",
    "cli.watched_kv": "testbeds.kv_invariants",
    "cli.watched_lb": "testbeds.lb_invariants",
    "cli.watched_raft": "testbeds.raft_invariants",
}


class FormerNames:
    """The finder and loader of the names in MOVED.  Python asks it only after it has found no file."""

    @classmethod
    def install(cls) -> None:
        """Add this finder to Python's import system, unless it is there already."""
        if not any(isinstance(finder, cls) for finder in sys.meta_path):
            sys.meta_path.append(cls())

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Claim the import of `name` if it is a former name."""
        return ModuleSpec(name, self) if name.removeprefix("mini_infra.") in MOVED else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module as a placeholder."""

    def exec_module(self, placeholder: ModuleType) -> None:
        """Replace the placeholder with the module at its new place."""
        name = placeholder.__name__
        sys.modules[name] = import_module(MOVED[name.removeprefix("mini_infra.")])
