services:
  web:
    build: .
    environment:
      CELERY_BROKER_URL: amqp://shop:secret@mq/orders
      REDIS_URL: redis://:secret@results:6379/1
      PATH: /app/bin
  results:
    image: redis:7
    command: --requirepass secret
  mq:
    image: rabbitmq:3
    configs: [definitions, {source: settings, target: /etc/rabbitmq/rabbitmq.conf}]
configs:
  settings:
    content: load_definitions = /definitions
  definitions:
    content: |
      {"users": [{"name": "shop", "password": "secret", "tags": []}], "vhosts": [{"name": "orders"}],
       "permissions": [{"user": "shop", "vhost": "orders", "configure": ".*", "write": ".*", "read": ".*"}]}
