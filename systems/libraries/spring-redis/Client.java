import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.Lock;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;

/** The lease is the registry's `expireAfter`. The registry has no fencing token. */
final class Client implements Schism.Client {
    private final LockRegistry registry;
    private Lock held;

    Client(Map<String, String> nodes) {
        long ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).longValue();
        String[] address = nodes.get("n1").split(":");
        var redis = new JedisConnectionFactory(new RedisStandaloneConfiguration(address[0], Integer.parseInt(address[1])));
        redis.afterPropertiesSet();
        registry = new RedisLockRegistry(redis, "locks", ttlMs);
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        if (op.f().equals("acquire")) {
            if (held != null) unlock(); // an earlier grant came too late, and the lock is reentrant
            Lock lock = registry.obtain(op.key());
            if (!lock.tryLock()) throw new Schism.Fail("held");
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
            held = null;
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new);
    }
}
