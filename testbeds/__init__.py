"""The servers on simulated hosts: each testbed joins a server, the simulator and a scenario."""
