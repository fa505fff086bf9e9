import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** The watchdog renews a lock. By default, Redisson also waits until the connected replicas have it. */
final class Client implements Schism.Client {
    private final boolean inConversation = "conversation".equals(Schism.hello.get("workload"));
    private final RedissonClient redisson;
    private final boolean fenced;
    private boolean mayHold;

    Client(Map<String, String> nodes, boolean fenced) {
        long ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).longValue();
        var config = new Config().setLockWatchdogTimeout(ttlMs).setNettyThreads(2).setCodec(StringCodec.INSTANCE);
        var servers = config.useSentinelServers().setMasterName("it").setCheckSentinelsList(nodes.size() > 1)
            .setMasterConnectionMinimumIdleSize(2).setSlaveConnectionMinimumIdleSize(1)
            .setConnectTimeout(1500);
        // As with the defaults, a renewal that times out is retried within the lease.
        if (inConversation) servers.setTimeout((int) ttlMs / 4).setRetryInterval((int) ttlMs / 20);
        else servers.setTimeout(1500).setRetryAttempts(0);
        nodes.values().forEach(address -> servers.addSentinelAddress("redis://" + address.split(":")[0] + ":26379"));
        this.redisson = Redisson.create(config);
        this.fenced = fenced;
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        RLock lock = fenced ? redisson.getFencedLock(op.key()) : redisson.getLock(op.key());
        if (op.f().equals("acquire")) return acquire(lock, op.waitLimit().toMillis());
        if (op.f().equals("renew")) {
            long remainingMs = lock.remainTimeToLive();
            if (remainingMs <= 0 || !lock.isHeldByCurrentThread()) throw new Schism.Fail("not-held");
            return Map.of("ttl_ms", remainingMs);
        }
        if (!unlock(lock)) throw new Schism.Fail("not-held");
        return null;
    }

    private Object acquire(RLock lock, long waitMs) throws Exception {
        if (mayHold && !inConversation) unlock(lock); // the lock is reentrant, and an unanswered request may have taken it
        mayHold = true;
        // Without a wait time, `tryLockAndGetToken` blocks until the lock is free.
        Long token = lock instanceof RFencedLock withToken ? withToken.tryLockAndGetToken(waitMs, TimeUnit.MILLISECONDS) : null;
        mayHold = fenced ? token != null : lock.tryLock(waitMs, TimeUnit.MILLISECONDS);
        if (!mayHold) throw new Schism.Fail("held");
        return fenced ? Map.of("token", token) : null;
    }

    private boolean unlock(RLock lock) {
        try {
            lock.unlock();
            mayHold = false;
            return true;
        } catch (IllegalMonitorStateException notOwner) {
            mayHold = false;
            return false;
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), nodes -> new Client(nodes, args[0].equals("true")),
            Schism.Option.RENEWS_IN_BACKGROUND, Schism.Option.ACQUIRE_WAITS);
    }
}
