import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;

final class JedisApp extends Application {
    private final UnifiedJedis jedis;

    JedisApp(String mode, List<String> addresses) {
        var nodes = addresses.stream().map(HostAndPort::from).collect(Collectors.toSet());
        jedis = switch (mode) {
            case "sentinel" -> RedisSentinelClient.builder().masterName("mymaster").sentinels(nodes).build();
            case "cluster" -> RedisClusterClient.builder().nodes(nodes).topologyRefreshPeriod(Duration.ofSeconds(2)).build();
            default -> RedisClient.create("redis://" + addresses.get(0));
        };
    }

    @Override
    void request(String key) {
        expectHigher(key, jedis.incr(key));
    }

    @Override
    Map<String, Check> checks() {
        return Map.of("level", this::level);
    }

    private void level(String key) {
        String script = "return redis.call('SET', KEYS[1], 'value')";
        jedis.executeCommand(new CommandArguments("CL"::getBytes).addObjects("ALL", "EVAL", script, 1).key(key));
        var value = (byte[]) jedis.executeCommand(new CommandArguments("CL"::getBytes).addObjects("QUORUM", "GET").key(key));
        expect("value", new String(value));
    }
}
