"""The settings of rabbitmq.conf and of the environment."""
