import com.google.protobuf.ByteString;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import java.util.concurrent.TimeUnit;
import shoal.kv.v1.KvGrpc;
import shoal.kv.v1.KvOuterClass.Consistency;
import shoal.kv.v1.KvOuterClass.DeleteRequest;
import shoal.kv.v1.KvOuterClass.GetRequest;
import shoal.kv.v1.KvOuterClass.SetRequest;

/** Writes, reads and deletes a key over gRPC. The argument is the address of a node, or a DNS name for all nodes with a port. */
public class Cache {
    public static void main(String[] arguments) {
        String target = arguments.length > 0 ? arguments[0] : "127.0.0.1:7381";
        var channel = Grpc.newChannelBuilder(target, InsecureChannelCredentials.create())
                // Every node serves every key.
                .defaultLoadBalancingPolicy("round_robin")
                // The largest answer of a node. The default is 4 MiB.
                .maxInboundMessageSize(12 << 20)
                .build();
        try {
            greet(KvGrpc.newBlockingStub(channel).withDeadlineAfter(30, TimeUnit.SECONDS));
        } finally {
            channel.shutdownNow();
        }
    }

    private static void greet(KvGrpc.KvBlockingStub cache) {
        var key = ByteString.copyFromUtf8("greeting");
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
