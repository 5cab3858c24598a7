// The Java consumer with group.protocol=consumer: java ConsumerProtocol.java BOOTSTRAP COPIES
//
// It prints one line for each step.  test_consumer_protocol.py says what they must be.

import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

final String TOPIC = "protocol-words", GROUP = "protocol";
String bootstrap;
final List<String> read = new ArrayList<>();

void main(String[] arguments) throws Exception {
    bootstrap = arguments[0];
    Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", GROUP);
    try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap));
         var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
         var first = consumer(Map.of())) {
        admin.createTopics(List.of(new NewTopic(TOPIC, 4, Short.parseShort(arguments[1])))).all().get();
        producer.initTransactions();
        producer.beginTransaction();
        for (int partition = 0; partition < 4; partition++) producer.send(new ProducerRecord<>(TOPIC, partition, "", "old"));
        producer.commitTransaction();

        // One member reads everything, and commits its offsets in a transaction.
        first.subscribe(List.of(TOPIC));
        pollUntil(() -> read.size() == 4, first);
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (var partition : first.assignment()) offsets.put(partition, new OffsetAndMetadata(1));
        producer.beginTransaction();
        producer.sendOffsetsToTransaction(offsets, first.groupMetadata());
        for (int partition = 0; partition < 4; partition++) producer.send(new ProducerRecord<>(TOPIC, partition, "", "new"));
        producer.commitTransaction();
        pollUntil(() -> read.size() == 8, first);

        // A static member with a pattern takes over half, at those offsets.  Its restart causes no rebalance.
        for (int start = 0; start < 2; start++) {
            try (var second = consumer(Map.of("group.instance.id", "static"))) {
                read.clear();
                second.subscribe(new SubscriptionPattern("protocol-w.*"));
                pollUntil(() -> read.size() == 2, first, second);
                var group = admin.describeConsumerGroups(List.of(GROUP)).all().get().get(GROUP);
                IO.println(read + " " + group.type() + " " + group.groupState() + " " + group.members().size());
                IO.println("epoch " + group.groupEpoch().get());
            }
        }

        // A tool removes the static member, which has not come back.
        var removal = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("static")));
        admin.removeMembersFromConsumerGroup(GROUP, removal).all().get();
        pollUntil(() -> first.assignment().size() == 4, first);
        first.commitSync();
    }
}

Consumer<String, String> consumer(Map<String, Object> more) {
    var settings = new HashMap<String, Object>(more);
    settings.putAll(Map.of(
        "bootstrap.servers", bootstrap, "group.id", GROUP, "group.protocol", "consumer", "enable.auto.commit", false,
        "auto.offset.reset", "earliest", "isolation.level", "read_committed"));
    return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
}

@SafeVarargs
final void pollUntil(BooleanSupplier done, Consumer<String, String>... consumers) {
    while (!done.getAsBoolean()) {
        for (var consumer : consumers) consumer.poll(Duration.ofMillis(100)).forEach(each -> read.add(each.value()));
    }
}
