import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * The lease is the registry's `expireAfter`. The registry has no fencing token. A waiter polls, except in the variant
 * `pub-sub`. In the variant `renewing`, the registry's scheduler also renews the lock.
 */
final class Client implements Schism.Client {
    private final LockRegistry registry;
    private Lock held;

    Client(Map<String, String> nodes) {
        var params = (Map<?, ?>) Schism.hello.get("params");
        long ttlMs = ((Number) params.get("ttl_ms")).longValue();
        String[] address = nodes.get("n1").split(":");
        var redis = new JedisConnectionFactory(new RedisStandaloneConfiguration(address[0], Integer.parseInt(address[1])));
        redis.getPoolConfig().setJmxEnabled(false); // JMX is slow to load
        redis.afterPropertiesSet();
        var locks = new RedisLockRegistry(redis, "locks", ttlMs);
        if ("pub-sub".equals(params.get("variant"))) locks.setRedisLockType(RedisLockRegistry.RedisLockType.PUB_SUB_LOCK);
        if ("renewing".equals(params.get("variant"))) scheduleRenewals(locks);
        registry = locks;
    }

    /** Uses reflection, so that the client compiles with versions that lack the method. */
    private static void scheduleRenewals(RedisLockRegistry locks) {
        var scheduler = new ThreadPoolTaskScheduler();
        scheduler.initialize();
        try {
            RedisLockRegistry.class.getMethod("setRenewalTaskScheduler", TaskScheduler.class).invoke(locks, scheduler);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException("the variant `renewing` needs version 6.4 or later", error);
        }
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        if (op.f().equals("acquire")) {
            if (held != null) unlock(); // the harness never released that grant, and the lock is reentrant
            Lock lock = registry.obtain(op.key());
            if (!lock.tryLock(op.waitLimit().toMillis(), TimeUnit.MILLISECONDS)) throw new Schism.Fail("held");
            held = lock;
        } else if (held == null || !(op.f().equals("renew") ? renew(op.key()) : unlock())) {
            throw new Schism.Fail("not-held");
        }
        return null;
    }

    private boolean renew(String key) {
        try {
            ((RenewableLockRegistry) registry).renewLock(key);
            return true;
        } catch (IllegalStateException expired) {
            return false;
        }
    }

    private boolean unlock() {
        try {
            held.unlock();
            return true;
        } catch (ConcurrentModificationException | IllegalStateException expired) {
            return false;
        } finally {
            held = null; // after any exception, the registry refuses another unlock
        }
    }

    public static void main(String[] args) throws Exception {
        if (RenewableLockRegistry.class.isAssignableFrom(RedisLockRegistry.class)) Schism.declareVariants("spin", "pub-sub", "renewing");
        else Schism.declareVariants("spin", "pub-sub");
        var functions = args.length == 0 ? List.of("acquire", "renew", "release") : List.of("acquire", "release");
        Schism.serve(functions, Client::new, Schism.Option.ACQUIRE_WAITS);
    }
}
