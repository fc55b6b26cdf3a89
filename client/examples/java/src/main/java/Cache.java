import com.google.protobuf.ByteString;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.StatusRuntimeException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import shoal.kv.v1.KvGrpc;
import shoal.kv.v1.KvOuterClass.Consistency;
import shoal.kv.v1.KvOuterClass.DeleteRequest;
import shoal.kv.v1.KvOuterClass.GetRequest;
import shoal.kv.v1.KvOuterClass.SetRequest;

/**
 * Writes, reads and deletes a key over gRPC. The argument is the address of a node, or a DNS name for all nodes with a port.
 * With --repeat after it, the program goes on, and shows what the failure of a node costs.
 */
public class Cache {
    // Every node serves every key, unless it is cut off from the others. Reads that meet a dying node are sent to another; a
    // write that may have happened is not written again behind its caller's back.
    private static final Map<String, ?> SERVICE_CONFIG = Map.of(
            "loadBalancingConfig", List.of(Map.of("round_robin", Map.of())),
            "healthCheckConfig", Map.of("serviceName", "quorum"),
            "methodConfig", List.of(Map.of(
                    "name", List.of(Map.of("service", "shoal.kv.v1.Kv", "method", "Get")),
                    "retryPolicy", Map.of(
                            "maxAttempts", 3.0, "initialBackoff", "0.02s", "maxBackoff", "0.2s", "backoffMultiplier", 2.0,
                            "retryableStatusCodes", List.of("UNAVAILABLE")))));

    public static void main(String[] arguments) throws InterruptedException {
        String target = arguments.length > 0 ? arguments[0] : "127.0.0.1:7381";
        var channel = Grpc.newChannelBuilder(target, InsecureChannelCredentials.create())
                .defaultServiceConfig(SERVICE_CONFIG)
                // Pings find a node that is frozen or out of reach. The library allows no shorter time between them.
                .keepAliveTime(10, TimeUnit.SECONDS)
                .keepAliveTimeout(2, TimeUnit.SECONDS)
                // The largest answer of a node. The default is 4 MiB.
                .maxInboundMessageSize(12 << 20)
                .build();
        var cache = KvGrpc.newBlockingStub(channel);
        try {
            while (arguments.length > 1 && arguments[1].equals("--repeat")) {
                try {
                    greet(cache.withDeadlineAfter(2, TimeUnit.SECONDS));
                } catch (StatusRuntimeException error) {
                    System.out.println("failed: " + error.getMessage());
                }
                Thread.sleep(200);
            }
            greet(cache.withDeadlineAfter(30, TimeUnit.SECONDS));
        } finally {
            channel.shutdownNow();
        }
    }

    private static void greet(KvGrpc.KvBlockingStub cache) {
        var key = ByteString.copyFromUtf8("greeting:java");
        var value = ByteString.copyFromUtf8("hello");
        var level = Consistency.CONSISTENCY_QUORUM;
        cache.set(SetRequest.newBuilder().setKey(key).setValue(value).setTtlMs(60_000).setConsistency(level).build());

        var get = GetRequest.newBuilder().setKey(key).setConsistency(level).build();
        var answer = cache.get(get);
        System.out.println(answer.getValue().toStringUtf8() + " at " + answer.getOutcome().getReached());

        cache.delete(DeleteRequest.newBuilder().setKey(key).setConsistency(level).build());
        // A miss has no value, which differs from an empty one.
        System.out.println("found after the deletion: " + cache.get(get).hasValue());
    }
}
