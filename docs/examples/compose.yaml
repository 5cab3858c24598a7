# docker compose -f docs/examples/compose.yaml up
# For development only: Redis and Kafka have no password, so the ports are published on the host's loopback alone.
x-mini: &mini
  build: { context: ../.., dockerfile: docs/examples/Dockerfile }

services:
  redis:
    <<: *mini
    command: redis start --bind 0.0.0.0 --port 6379 --protected-mode no --appendonly yes
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["redis:/data"]

  # The host connects to 127.0.0.1:9092, and other containers to kafka:19092.
  kafka:
    <<: *mini
    command: kafka start --image-variables
    environment:
      KAFKA_LISTENERS: HOST://0.0.0.0:9092,INSIDE://0.0.0.0:19092,CONTROLLER://127.0.0.1:9093
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:9092,INSIDE://kafka:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: HOST
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["kafka:/data"]

  # The user guest may only connect from inside the container, so this broker has another user.
  rabbit:
    <<: *mini
    command: rabbit start --listeners.tcp.default 0.0.0.0:5672 --management-port 0 --default_user mini --default_pass mini
    ports: ["127.0.0.1:5672:5672"]
    volumes: ["rabbit:/data"]

volumes: { redis: {}, kafka: {}, rabbit: {} }
