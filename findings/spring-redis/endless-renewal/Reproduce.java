import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.args.ClientType;
import redis.clients.jedis.params.ClientKillParams;

/** Closes the holder's connection just before its unlock, and then lets a rival wait for five leases. */
final class Reproduce {
    private static RedisLockRegistry registry(String host, int port) {
        var redis = new JedisConnectionFactory(new RedisStandaloneConfiguration(host, port));
        redis.afterPropertiesSet();
        return new RedisLockRegistry(redis, "locks", 2000);
    }

    public static void main(String[] args) throws Exception {
        String host = args[0], name = UUID.randomUUID().toString();
        int port = Integer.parseInt(args[1]);
        var holder = registry(host, port);
        var scheduler = new ThreadPoolTaskScheduler();
        scheduler.initialize();
        holder.setRenewalTaskScheduler(scheduler);
        try (var admin = new Jedis(host, port)) {
            admin.ping();
            var lock = holder.obtain(name);
            lock.lock();
            Thread.sleep(200); // the first renewal runs at once
            admin.clientKill(ClientKillParams.clientKillParams().type(ClientType.NORMAL));
            try {
                lock.unlock();
            } catch (RuntimeException error) {
                System.out.println("unlock failed: " + error.getMessage());
            }
        }
        boolean isFree = registry(host, port).obtain(name).tryLock(10, TimeUnit.SECONDS);
        System.out.println(isFree ? "ok: the rival got the lock" : "BUG: the lock is still taken after five leases");
        System.exit(isFree ? 0 : 1);
    }
}
