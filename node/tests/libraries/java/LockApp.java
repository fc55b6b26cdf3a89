import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.redisson.api.RLock;

/** One of several Redisson clients that share a lock. They share a process too, so that no clock is needed to see two holders. */
final class LockApp extends Application {
    private static final AtomicInteger HOLDERS = new AtomicInteger();
    private static final AtomicInteger ALL_TURNS = new AtomicInteger();
    private static volatile boolean isEnding;

    private final RLock lock;
    private volatile boolean isDone;

    LockApp(String mode, List<String> addresses) {
        lock = RedissonApp.connect(mode, addresses).getLock("lock");
    }

    @Override
    void request(String unused) throws InterruptedException {
        if (isDone) {
            Thread.currentThread().join();
        }
        do {
            releaseIfStuck();
        } while (!lock.tryLock(2, TimeUnit.SECONDS));
        int holders = HOLDERS.incrementAndGet();
        // Faults meet the requests of short turns. A long turn outlasts a failover.
        Thread.sleep(ALL_TURNS.incrementAndGet() % 80 == 0 ? 4000 : 40);
        HOLDERS.decrementAndGet();
        expect(1, holders);
        lock.unlock();
        isDone = isEnding && !lock.isHeldByCurrentThread();
    }

    /** Redisson repeats a request whose reply is lost, and the lock is reentrant. So one call may lock it twice. */
    private void releaseIfStuck() {
        if (lock.isHeldByCurrentThread()) {
            lock.unlock();
            Main.report("lock", "stuck", "");
        }
    }

    /** The lock is unfair, so the others could keep a client waiting for minutes. Each stops after its last turn. */
    @Override
    Map<String, Check> checks() {
        isEnding = true;
        return Map.of("gets-a-turn", key -> await(true, () -> isDone));
    }
}
