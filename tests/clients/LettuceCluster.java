// Lettuce as the client of tests/miniredis/cluster/counting.py.  Usage: java LettuceCluster.java PORT KEY...
import io.lettuce.core.RedisException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;

void main(String[] arguments) throws Exception {
    var client = RedisClusterClient.create(RedisURI.create("127.0.0.1", Integer.parseInt(arguments[0])));
    // By default Lettuce never reads the layout again, so it would wait for a dead master of any cluster.
    var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(2)).build();
    client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh).build());
    var commands = client.connect().sync();
    for (int rounds = 1, errors = 0; ; rounds++) {
        for (int at = 1; at < arguments.length; ) {
            try {
                commands.incr(arguments[at]);
                at++;
            } catch (RedisException _) {
                errors++;
                Thread.sleep(100);
            }
        }
        if (System.in.available() > 0) {
            System.in.read();
            IO.println(rounds + " " + errors);
            System.in.read();
        }
    }
}
