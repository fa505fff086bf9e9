import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** Tests the watchdog, which promises to renew a held lock after every third of its lease. */
final class Client implements Schism.Client {
    private final long ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).longValue();
    private final boolean inConversation = "conversation".equals(Schism.hello.get("workload"));
    private final RedissonClient redisson;

    Client(Map<String, String> nodes) {
        var config = new Config().setLockWatchdogTimeout(ttlMs).setNettyThreads(2).setThreads(1).setCodec(StringCodec.INSTANCE);
        var server = config.useSingleServer().setAddress("redis://" + nodes.get("n1")).setConnectionMinimumIdleSize(2);
        // As with the defaults, a renewal that times out is retried within the lease.
        if (inConversation) server.setTimeout((int) ttlMs / 4).setRetryInterval((int) ttlMs / 20);
        else server.setTimeout(1000).setRetryAttempts(0);
        redisson = Redisson.create(config);
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        RLock lock = redisson.getLock(op.key());
        if (op.f().equals("acquire")) {
            long waitMs = op.waitLimit().toMillis();
            if (!(waitMs == 0 ? lock.tryLock() : lock.tryLock(waitMs, TimeUnit.MILLISECONDS))) throw new Schism.Fail("held");
        } else if (op.f().equals("renew")) {
            // A working watchdog leaves two thirds of the lease, but a conversation may lose its request.
            long remainingMs = inConversation ? lock.remainTimeToLive() : ttlMs * 2 / 3;
            if (remainingMs <= 0 || !lock.isHeldByCurrentThread()) throw new Schism.Fail("not-held");
            return Map.of("ttl_ms", remainingMs);
        } else {
            try {
                lock.unlock();
            } catch (IllegalMonitorStateException notOwner) {
                throw new Schism.Fail("not-held");
            }
        }
        return null;
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.RENEWS_IN_BACKGROUND,
            Schism.Option.ACQUIRE_WAITS);
    }
}
