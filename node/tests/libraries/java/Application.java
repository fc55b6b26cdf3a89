import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;

/** Uses one library. An exception is a failed request, and an AssertionError is a wrong answer. */
abstract class Application {
    /** Tests a feature on a healthy cluster. Each run gets a new key. */
    interface Check {
        void run(String key) throws Exception;
    }

    private final Map<String, Long> counts = new HashMap<>();

    /** One request of the load that runs through all faults. */
    abstract void request(String key) throws Exception;

    abstract Map<String, Check> checks();

    /** A counter may skip a number, because libraries repeat requests. */
    void expectHigher(String key, long count) {
        Long before = counts.put(key, count);
        if (before != null && count <= before) {
            throw new AssertionError(key + " went from " + before + " to " + count);
        }
    }

    static void expect(Object expected, Object found) {
        if (!Objects.equals(expected, found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    static void await(Object expected, Callable<Object> read) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(60);
        Object found;
        while (!Objects.equals(expected, found = read.call()) && System.nanoTime() < deadline) {
            Thread.sleep(50);
        }
        expect(expected, found);
    }

    static List<String> keysBelow(String prefix) {
        return IntStream.range(0, 20).mapToObj(n -> prefix + ":" + n).toList();
    }
}
