import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.AMQP.BasicProperties;
import com.rabbitmq.client.BuiltinExchangeType;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.RpcClient;
import com.rabbitmq.client.RpcClientParams;
import com.rabbitmq.client.ShutdownSignalException;
import com.rabbitmq.client.StringRpcServer;
import java.io.IOException;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * RabbitMQ's own Java client as its documentation uses it: java RabbitClients.java URL STORY...
 *
 * <p>A story checks as it goes and prints its name at the end; what does not hold is an exception, and exit code 1.
 * test_amqp_client.py names the stories.
 */
public final class RabbitClients {
    static final int DEADLINE_S = 60;

    public static void main(String[] words) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(words[0]);
        try (Connection connection = factory.newConnection("stories")) {
            for (String story : List.of(words).subList(1, words.length)) {
                switch (story) {
                    case "topics" -> confirmedMessagesComeByPriorityWithTheirHeaders(connection);
                    case "rpc" -> aCallIsAnswered(connection);
                    case "errors" -> aMistakeClosesItsChannelOnly(connection);
                    case "transactions" -> onlyWhatIsCommittedIsThere(connection);
                    default -> throw new IllegalArgumentException(story);
                }
                System.out.println(story);
            }
        }
    }

    static void confirmedMessagesComeByPriorityWithTheirHeaders(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.confirmSelect();
        channel.exchangeDeclare("news", BuiltinExchangeType.TOPIC, false, true, null);
        channel.queueDeclare("java", true, false, false, Map.of("x-max-priority", 5, "x-message-ttl", 600_000L));
        channel.queueBind("java", "news", "weather.*");
        Map<String, Object> headers = new HashMap<>(Map.of("int", 1, "long", 2L, "list", List.of("a", 1)));
        headers.putAll(Map.of("date", new Date(0), "decimal", new BigDecimal("1.25"), "table", Map.of("deep", true)));
        headers.put("nothing", null);
        for (int number = 0; number < 100; number++) {
            BasicProperties properties =
                    new BasicProperties.Builder().deliveryMode(2).priority(number % 6).headers(headers).build();
            channel.basicPublish("news", "weather.today", true, properties, String.valueOf(number).getBytes(UTF_8));
        }
        channel.waitForConfirmsOrDie(DEADLINE_S * 1000L);

        BlockingQueue<Delivery> arriving = new LinkedBlockingQueue<>();
        channel.basicQos(10);
        channel.basicConsume("java", false, (tag, delivery) -> arriving.add(delivery), tag -> {});
        List<Integer> priorities = new ArrayList<>();
        for (int number = 0; number < 100; number++) {
            Delivery delivery = arriving.poll(DEADLINE_S, TimeUnit.SECONDS);
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
            priorities.add(delivery.getProperties().getPriority());
            expect(new TreeMap<>(headers).toString(), new TreeMap<>(delivery.getProperties().getHeaders()).toString());
        }
        expect(5, priorities.get(0));
        expect(0, priorities.get(99));
    }

    static void aCallIsAnswered(Connection connection) throws Exception {
        Channel serving = connection.createChannel();
        serving.queueDeclare("double", false, false, true, null);
        StringRpcServer server = new StringRpcServer(serving, "double") {
            @Override
            public String handleStringCall(String request, BasicProperties replyProperties) {
                return request + request;
            }
        };
        Thread loop = new Thread(() -> {
            try {
                server.mainloop();
            } catch (IOException | ShutdownSignalException end) {
                // the connection ends, and with it the server
            }
        });
        loop.setDaemon(true);
        loop.start();
        RpcClientParams asked = new RpcClientParams().channel(connection.createChannel()).exchange("").routingKey("double");
        expect("haha", new RpcClient(asked.timeout(DEADLINE_S * 1000)).stringCall("ha"));
    }

    static void aMistakeClosesItsChannelOnly(Connection connection) throws IOException {
        try {
            connection.createChannel().queueDeclarePassive("missing");
            throw new AssertionError("the queue is not there");
        } catch (IOException refused) {
            String reason = ((ShutdownSignalException) refused.getCause()).getReason().toString();
            expect(true, reason.contains("reply-code=404, reply-text=NOT_FOUND - no queue 'missing' in vhost '/'"));
        }
        expect(true, connection.isOpen());
    }

    static void onlyWhatIsCommittedIsThere(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.queueDeclare("ledger", false, false, false, null);
        channel.txSelect();
        channel.basicPublish("", "ledger", null, "taken back".getBytes(UTF_8));
        channel.txRollback();
        channel.basicPublish("", "ledger", null, "kept".getBytes(UTF_8));
        channel.txCommit();
        expect("kept", new String(channel.basicGet("ledger", true).getBody(), UTF_8));
        expect(0, channel.queueDelete("ledger").getMessageCount());
    }

    static void expect(Object wanted, Object got) {
        if (!wanted.equals(got)) {
            throw new AssertionError("expected " + wanted + ", got " + got);
        }
    }
}
