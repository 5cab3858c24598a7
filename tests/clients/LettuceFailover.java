// Lettuce through a failover.  It writes, waits for a line on its input while the master is killed, and writes again.
// Usage: java LettuceFailover.java PASSWORD SENTINEL_PORT...
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;

void main(String[] arguments) throws Exception {
    var uri = RedisURI.builder().withSentinelMasterId("mymaster").withPassword(arguments[0].toCharArray());
    for (int i = 1; i < arguments.length; i++) {
        uri.withSentinel("127.0.0.1", Integer.parseInt(arguments[i]), arguments[0]);
    }
    var client = RedisClient.create();
    // The first asks a sentinel whenever it connects.  The second subscribes to the events of all sentinels.
    var plain = client.connect(uri.build()).sync();
    var subscribed = MasterReplica.connect(client, StringCodec.UTF8, uri.build()).sync();
    plain.set("before", "1");
    plain.waitForReplication(2, 0);
    IO.println("written");
    System.in.read();
    plain.set("after", "1");
    while (true) {
        try {
            IO.println(subscribed.del("before", "after"));
            break;
        } catch (io.lettuce.core.RedisException _) {
            Thread.sleep(100);
        }
    }
    System.exit(0);
}
