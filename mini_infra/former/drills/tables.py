"""The tables of `cli.chaos`: the options that each module of drills takes, and the module of each drill."""

from importlib import import_module

SERVERS = {
    import_module("lab.chaos"): ("rounds", "real"),
    import_module("lab.kafka_chaos"): ("seconds", "outage"),
    import_module("lab.kafka_exactly_once"): ("seconds",),
    import_module("lab.rabbit_chaos"): ("rounds", "real"),
    import_module("lab.kv_chaos"): ("rounds",),
    import_module("lab.lb_chaos"): ("rounds",),
}
DRILLS = {name: (module, drill) for module in SERVERS for name, drill in module.DRILLS.items()}
