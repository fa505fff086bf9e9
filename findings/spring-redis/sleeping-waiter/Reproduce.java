import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;

/** A holder never unlocks, as after a crash, and a rival waits for up to 15 s for a lock that expires after 2 s. */
final class Reproduce {
    private static RedisLockRegistry registry(String[] args) {
        var redis = new JedisConnectionFactory(new RedisStandaloneConfiguration(args[0], Integer.parseInt(args[1])));
        redis.afterPropertiesSet();
        var registry = new RedisLockRegistry(redis, "locks", 2000);
        registry.setRedisLockType(RedisLockRegistry.RedisLockType.PUB_SUB_LOCK);
        return registry;
    }

    public static void main(String[] args) throws Exception {
        String name = UUID.randomUUID().toString();
        var rival = registry(args);
        registry(args).obtain(name).lock();
        long start = System.nanoTime();
        rival.obtain(name).tryLock(15, TimeUnit.SECONDS);
        long seconds = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - start);
        boolean isLate = seconds > 6;
        System.out.println((isLate ? "BUG" : "ok") + ": the rival waited for " + seconds + " s, and the lease is 2 s");
        System.exit(isLate ? 1 : 0);
    }
}
