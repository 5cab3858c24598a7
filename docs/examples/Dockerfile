# From the top of the repository: docker build -f docs/examples/Dockerfile -t mini .
FROM python:3.14-slim
RUN --mount=target=/source pip install --no-cache-dir '/source[kafka-tls]' \
    && useradd --create-home mini && install -d -o mini /data /var/lib/kafka/data
USER mini
WORKDIR /data
ENTRYPOINT ["mini"]
CMD ["--help"]
