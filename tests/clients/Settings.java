// Prints whether Apache Kafka accepts each line.  A line holds a file's properties, joined by unit separators.

void main() {
    for (String line = IO.readln(); line != null; line = IO.readln()) {
        var properties = new Properties();
        for (String property : line.split("\u001f")) {
            int equals = property.indexOf('=');
            properties.put(property.substring(0, equals), property.substring(equals + 1));
        }
        IO.println(answer(properties));
    }
}

String answer(Properties properties) {
    try {
        kafka.server.KafkaConfig.fromProps(properties, false);
        return "taken";
    } catch (RuntimeException _) {
        return "refused";
    }
}
