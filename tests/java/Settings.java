import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Properties;

/** Prints whether Apache Kafka accepts each line.  A line holds a file's properties, joined by unit separators. */
public class Settings {
    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            var properties = new Properties();
            for (String property : line.split("\u001f")) {
                int equals = property.indexOf('=');
                properties.put(property.substring(0, equals), property.substring(equals + 1));
            }
            System.out.println(answer(properties));
        }
    }

    private static String answer(Properties properties) {
        try {
            kafka.server.KafkaConfig.fromProps(properties, false);
            return "taken";
        } catch (RuntimeException refusal) {
            return "refused";
        }
    }
}
