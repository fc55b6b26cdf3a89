import io.lettuce.core.api.async.BaseRedisAsyncCommands;
import io.lettuce.core.codec.ByteArrayCodec;
import io.lettuce.core.output.ValueOutput;
import io.lettuce.core.protocol.CommandArgs;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.ApplicationContext;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.core.ScanOptions;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;

/** Spring Boot with Lettuce. application.properties has its settings. */
final class SpringApp extends Application {
    @EnableAutoConfiguration
    @EnableCaching
    static class Beans {}

    private final ApplicationContext context;
    private final StringRedisTemplate redis;

    SpringApp(String mode, List<String> addresses) {
        context = SpringApplication.run(Beans.class, "--spring.profiles.active=" + mode, "--addresses=" + String.join(",", addresses));
        redis = context.getBean(StringRedisTemplate.class);
    }

    @Override
    void request(String key) {
        expectHigher(key, redis.opsForValue().increment(key));
    }

    @Override
    Map<String, Check> checks() {
        return Map.of("cache", this::cache, "session", key -> session(sessions(), key), "listener", this::listener,
                "scan", this::scan, "level", this::level);
    }

    private void cache(String key) throws Exception {
        var cache = context.getBean(CacheManager.class).getCache(key);
        expect("loaded", cache.get("item", () -> "loaded"));
        await("loaded", () -> cache.get("item", String.class));
        cache.invalidate();
        await(null, () -> cache.get("item"));
    }

    private SessionRepository<?> sessions() {
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(redis.getConnectionFactory());
        template.afterPropertiesSet();
        return new RedisSessionRepository(template);
    }

    private <S extends Session> void session(SessionRepository<S> sessions, String user) throws Exception {
        S session = sessions.createSession();
        session.setAttribute("user", user);
        sessions.save(session);
        await(true, () -> sessions.findById(session.getId()) != null);
        expect(user, sessions.findById(session.getId()).getAttribute("user"));
        sessions.deleteById(session.getId());
        await(null, () -> sessions.findById(session.getId()));
    }

    private void listener(String channel) throws Exception {
        var heard = new AtomicBoolean();
        var container = new RedisMessageListenerContainer();
        container.setConnectionFactory(redis.getConnectionFactory());
        container.addMessageListener((message, pattern) -> heard.set(true), ChannelTopic.of(channel));
        container.afterPropertiesSet();
        container.start();
        await(true, () -> {
            redis.convertAndSend(channel, "hello");
            return heard.get();
        });
        container.destroy();
    }

    /** In cluster mode, this also fails if Lettuce takes its connection to one node for that to another. */
    private void scan(String prefix) throws Exception {
        var keys = keysBelow(prefix);
        keys.forEach(key -> redis.opsForValue().set(key, "value"));
        await(keys.stream().sorted().toList(), () -> {
            try (var cursor = redis.scan(ScanOptions.scanOptions().match(prefix + "*").count(1000).build())) {
                return cursor.stream().sorted().toList();
            }
        });
    }

    @SuppressWarnings("unchecked")
    private void level(String key) throws Exception {
        redis.opsForValue().setIfAbsent(key, "value");
        try (var connection = redis.getConnectionFactory().getConnection()) {
            var lettuce = (BaseRedisAsyncCommands<byte[], byte[]>) connection.getNativeConnection();
            var words = new CommandArgs<>(ByteArrayCodec.INSTANCE).add("QUORUM").add("GET").addKey(key.getBytes());
            byte[] value = lettuce.dispatch("CL"::getBytes, new ValueOutput<>(ByteArrayCodec.INSTANCE), words).get(2, TimeUnit.SECONDS);
            expect("value", new String(value));
        }
    }
}
