import java.util.List;
import java.util.Map;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** Tests the watchdog, which promises to renew a held lock after every third of its lease. */
final class Client implements Schism.Client {
    private final long ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).longValue();
    private final RedissonClient redisson;

    Client(Map<String, String> nodes) {
        var config = new Config().setLockWatchdogTimeout(ttlMs).setNettyThreads(2).setCodec(StringCodec.INSTANCE);
        config.useSingleServer().setAddress("redis://" + nodes.get("n1")).setConnectionMinimumIdleSize(2)
            .setTimeout(1000).setRetryAttempts(0);
        redisson = Redisson.create(config);
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        RLock lock = redisson.getLock(op.key());
        if (op.f().equals("acquire")) {
            if (!lock.tryLock()) throw new Schism.Fail("held");
        } else if (op.f().equals("renew")) {
            if (!lock.isHeldByCurrentThread()) throw new Schism.Fail("not-held");
            return Map.of("ttl_ms", ttlMs * 2 / 3); // the least that a working watchdog leaves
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
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.RENEWS_IN_BACKGROUND);
    }
}
