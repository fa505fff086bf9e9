import com.hazelcast.client.HazelcastClient;
import com.hazelcast.client.config.ClientConfig;
import com.hazelcast.cp.CPSubsystem;
import com.hazelcast.cp.lock.FencedLock;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The lease is the client's CP session, which gets a heartbeat every second. */
final class Client implements Schism.Client {
    private static final long HEARTBEAT_MS = 1000;
    private final CPSubsystem cp;
    private final Map<String, FencedLock> locks = new HashMap<>();

    Client(Map<String, String> nodes) {
        var config = new ClientConfig();
        config.getMetricsConfig().setEnabled(false);
        config.getNetworkConfig().setAddresses(List.copyOf(nodes.values())).getAutoDetectionConfig().setEnabled(false);
        cp = HazelcastClient.newHazelcastClient(config).getCPSubsystem();
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        FencedLock lock = locks.computeIfAbsent(op.key(), cp::getLock);
        try {
            if (op.f().equals("release")) {
                lock.unlock();
                return null;
            }
            long ttlMs = (Long) ((Map<?, ?>) op.value()).get("ttl_ms");
            if (op.f().equals("renew")) {
                if (!lock.isLockedByCurrentThread()) throw new Schism.Fail("not-held");
                return Map.of("ttl_ms", ttlMs - HEARTBEAT_MS);
            }
            long fence = lock.tryLockAndGetFence();
            if (fence == FencedLock.INVALID_FENCE) throw new Schism.Fail("held");
            while (lock.getLockCount() > 1) lock.unlock(); // an earlier grant came too late, and the lock is reentrant
            return Map.of("token", fence);
        } catch (IllegalMonitorStateException lost) {
            throw new Schism.Fail(op.f().equals("acquire") ? "no-session" : "not-held");
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.RENEWS_IN_BACKGROUND);
    }
}
