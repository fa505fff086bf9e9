import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;

/** The lease is `lockAtMostFor`. ShedLock never waits for a lock, and has no fencing token. */
final class Client implements Schism.Client {
    private final LockProvider provider;
    private SimpleLock lock;

    Client(String address, boolean safeUpdate) {
        String[] parts = address.split(":");
        var redis = new JedisConnectionFactory(new RedisStandaloneConfiguration(parts[0], Integer.parseInt(parts[1])));
        redis.getPoolConfig().setJmxEnabled(false); // JMX is slow to load
        redis.afterPropertiesSet();
        provider = new RedisLockProvider.Builder(redis).safeUpdate(safeUpdate).build();
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        SimpleLock held = lock;
        if (op.f().equals("acquire")) {
            lock = provider.lock(new LockConfiguration(Instant.now(), op.key(), ttl(op), Duration.ZERO))
                .orElseThrow(() -> new Schism.Fail("held"));
        } else if (held == null) {
            throw new Schism.Fail("not-held");
        } else if (op.f().equals("renew")) {
            lock = held.extend(ttl(op), Duration.ZERO).orElse(null); // `held` is invalid now, even if this failed
            if (lock == null) throw new Schism.Fail("not-held");
        } else {
            held.unlock(); // it does not report whether the lock was still ours
            lock = null; // after an exception, the unlock can be repeated
        }
        return null;
    }

    private static Duration ttl(Schism.Op op) {
        return Duration.ofMillis((Long) ((Map<?, ?>) op.value()).get("ttl_ms"));
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), nodes -> new Client(nodes.get("n1"), args[0].equals("true")));
    }
}
