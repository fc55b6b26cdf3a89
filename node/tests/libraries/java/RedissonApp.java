import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.api.TransactionOptions;
import org.redisson.api.map.event.EntryExpiredListener;
import org.redisson.api.options.KeysScanOptions;
import org.redisson.config.Config;
import org.redisson.config.ReadMode;

final class RedissonApp extends Application {
    /** Messages are lost while Redisson moves to another node. A check that waits longer than this starts anew. */
    private static final int DELIVERY_SECONDS = 15;

    private final RedissonClient redisson;

    RedissonApp(String mode, List<String> addresses) {
        redisson = connect(mode, addresses);
    }

    static RedissonClient connect(String mode, List<String> addresses) {
        String[] urls = addresses.stream().map(address -> "redis://" + address).toArray(String[]::new);
        // Few threads, because many clients share this process.
        var config = new Config().setThreads(2).setNettyThreads(2).setMinCleanUpDelay(1).setMaxCleanUpDelay(2);
        switch (mode) {
            case "sentinel" -> config.useSentinelServers().setMasterName("mymaster").addSentinelAddress(urls).setReadMode(ReadMode.MASTER);
            case "cluster" -> config.useClusterServers().addNodeAddress(urls).setScanInterval(1000).setReadMode(ReadMode.MASTER);
            default -> config.useSingleServer().setAddress(urls[0]);
        }
        return Redisson.create(config);
    }

    @Override
    void request(String key) {
        expectHigher(key, redisson.getAtomicLong(key).incrementAndGet());
    }

    @Override
    Map<String, Check> checks() {
        return Map.of(
                "lock", key -> excludes(redisson.getLock(key), redisson.getLock(key)),
                "fair-lock", key -> excludes(redisson.getFairLock(key), redisson.getFairLock(key)),
                "read-write-lock", key -> excludes(redisson.getReadWriteLock(key).readLock(), redisson.getReadWriteLock(key).writeLock()),
                "semaphore", this::semaphore,
                "transaction", this::transaction,
                "blocking-queue", this::blockingQueue,
                "expiry-listener", this::expiryListener,
                "scan", this::scan);
    }

    private void excludes(RLock held, RLock wanted) throws Exception {
        long otherThread = -1;
        held.lock();
        expect(false, wanted.tryLockAsync(otherThread).get());
        var waiter = wanted.tryLockAsync(60, 1, TimeUnit.SECONDS, otherThread);
        held.unlock();
        expect(true, waiter.get(DELIVERY_SECONDS, TimeUnit.SECONDS));
    }

    private void semaphore(String key) {
        var semaphore = redisson.getSemaphore(key);
        semaphore.trySetPermits(2);
        expect(false, semaphore.tryAcquire(3));
        semaphore.release();
        expect(true, semaphore.tryAcquire(3));
    }

    private void transaction(String key) throws Exception {
        var transaction = redisson.createTransaction(TransactionOptions.defaults());
        transaction.getMap(key).put("field", "value");
        expect(null, redisson.getMap(key).get("field"));
        transaction.commit();
        await("value", () -> redisson.getMap(key).get("field"));
    }

    private void blockingQueue(String key) throws Exception {
        var queue = redisson.getBlockingQueue(key);
        var taken = queue.pollAsync(60, TimeUnit.SECONDS);
        queue.add("job");
        expect("job", taken.get(DELIVERY_SECONDS, TimeUnit.SECONDS));
    }

    /** Redisson's script stops announcing expiries when PUBLISH counts no subscriber. */
    private void expiryListener(String key) throws Exception {
        var map = redisson.<String, String>getMapCache(key);
        var expired = ConcurrentHashMap.<String>newKeySet();
        var allExpired = new CompletableFuture<Void>();
        var fields = keysBelow("field");
        int listener = map.addListener((EntryExpiredListener<String, String>) event -> {
            if (expired.add(event.getKey()) && expired.containsAll(fields)) {
                allExpired.complete(null);
            }
        });
        fields.forEach(field -> map.fastPut(field, "value", 100, TimeUnit.MILLISECONDS));
        allExpired.get(DELIVERY_SECONDS, TimeUnit.SECONDS);
        map.removeListener(listener);
        map.destroy();
    }

    private void scan(String prefix) throws Exception {
        var keys = keysBelow(prefix);
        keys.forEach(key -> redisson.getBucket(key).set("value"));
        var options = KeysScanOptions.defaults().pattern(prefix + "*").chunkSize(1000);
        await(keys.stream().sorted().toList(), () -> redisson.getKeys().getKeysStream(options).sorted().toList());
    }
}
