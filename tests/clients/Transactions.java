// Transactions of the Java client, and Kafka Streams with exactly_once_v2: java Transactions.java BOOTSTRAP COPIES
//
// It prints what a consumer with read_committed sees.  test_transactions.py says what that must be.

import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

final String WORDS = "java-words", COUNTS = "java-counts";
String bootstrap;

void main(String[] arguments) throws Exception {
    bootstrap = arguments[0];
    short copies = Short.parseShort(arguments[1]);
    try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
        admin.createTopics(List.of(new NewTopic(WORDS, 1, copies), new NewTopic(COUNTS, 1, copies))).all().get();
    }
    try (var zombie = producer()) {
        send(zombie, "a", "b").commitTransaction();
        send(zombie, "aborted").abortTransaction();
        send(zombie, "zombie");
        try (var successor = producer()) {
            send(successor, "a").commitTransaction();
        }
        zombie.commitTransaction();
    } catch (ProducerFencedException _) {
        IO.println("fenced");
    }
    print(WORDS, 3);
    count(3);
    try (var producer = producer()) {
        send(producer, "b", "a").commitTransaction();
    }
    count(5);  // a new instance: it restores the counts from their changelog, and goes on from the committed offset
}

Producer<String, String> producer() {
    Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", WORDS);
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    producer.initTransactions();
    return producer;
}

Producer<String, String> send(Producer<String, String> producer, String... words) throws Exception {
    producer.beginTransaction();
    for (String word : words) producer.send(new ProducerRecord<>(WORDS, word)).get();
    return producer;
}

void count(int expected) throws Exception {
    var builder = new StreamsBuilder();
    builder.<String, String>stream(WORDS).groupBy((_, word) -> word)
        .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
        .toStream().mapValues((word, count) -> word + count).to(COUNTS);
    var settings = new StreamsConfig(Map.of(
        "bootstrap.servers", bootstrap, "application.id", "counter", "processing.guarantee", "exactly_once_v2",
        "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
        "statestore.cache.max.bytes", 0, "session.timeout.ms", 6000, "heartbeat.interval.ms", 500,
        "state.dir", Files.createTempDirectory("streams").toString()));
    try (var streams = new KafkaStreams(builder.build(), settings)) {
        streams.start();
        print(COUNTS, expected);
    }
}

void print(String topic, int expected) {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
        consumer.assign(List.of(new TopicPartition(topic, 0)));
        var values = new ArrayList<String>();
        while (values.size() < expected) consumer.poll(Duration.ofMillis(200)).forEach(each -> values.add(each.value()));
        IO.println(String.join(" ", values));
    }
}
