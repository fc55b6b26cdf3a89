import io.lettuce.core.RedisURI;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.Response;

/** Reader LIBRARY KIND ADDRESSES: a reader, as routing/readers.py describes it. */
final class Reader {
    private interface Read extends Function<List<String>, Stream<String>> {}

    private Reader() {}

    public static void main(String[] arguments) {
        var addresses = Stream.of(arguments[2].split(","));
        Read read = arguments[0].equals("jedis") ? jedis(arguments[1], addresses) : lettuce(arguments[1], addresses);
        var threads = Executors.newCachedThreadPool();
        System.out.println("connected");
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            var words = List.of(input.nextLine().split(" "));
            threads.execute(() -> System.out.println(words.get(0) + " " + answer(read, words.subList(1, words.size()))));
        }
        Runtime.getRuntime().halt(0);
    }

    private static String answer(Read read, List<String> keys) {
        try {
            return read.apply(keys).collect(Collectors.joining(" "));
        } catch (RuntimeException error) {
            return error.toString().replace('\n', ' ');
        }
    }

    private static Read jedis(String kind, Stream<String> addresses) {
        var jedis = RedisClusterClient.builder().nodes(addresses.map(HostAndPort::from).collect(Collectors.toSet())).build();
        // A pipeline holds a connection to each node. More pipelines than a pool has connections may wait for each other for ever.
        var pipelines = new Semaphore(new ConnectionPoolConfig().getMaxTotal());
        return switch (kind) {
            case "strings" -> keys -> keys.stream().map(jedis::get);
            case "hashes" -> keys -> keys.stream().map(key -> jedis.hgetAll(key).get("field"));
            default -> keys -> {
                pipelines.acquireUninterruptibly();
                try (var pipeline = jedis.pipelined()) {
                    var responses = keys.stream().map(pipeline::get).toList();
                    pipeline.sync();
                    return responses.stream().map(Response::get);
                } finally {
                    pipelines.release();
                }
            };
        };
    }

    private static Read lettuce(String kind, Stream<String> addresses) {
        var nodes = addresses.map(address -> RedisURI.create("redis://" + address)).toList();
        var connection = io.lettuce.core.cluster.RedisClusterClient.create(nodes).connect();
        return switch (kind) {
            case "strings" -> keys -> keys.stream().map(connection.sync()::get);
            case "hashes" -> keys -> keys.stream().map(key -> connection.sync().hgetall(key).get("field"));
            // Commands that nobody waits for yet are a pipeline.
            default -> keys -> keys.stream().map(connection.async()::get).toList().stream().map(it -> it.toCompletableFuture().join());
        };
    }
}
