import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.hazelcast.client.HazelcastClient;
import com.hazelcast.client.config.ClientConfig;
import com.hazelcast.map.IMap;
import java.util.List;
import java.util.Map;

/** A key's lock with a lease time. It has no fencing token, and is renewed by locking it again. */
final class Client implements Schism.Client {
    private final IMap<String, Object> map;
    private long leaseEndNs;
    private boolean mayHold;

    Client(Map<String, String> nodes) {
        var config = new ClientConfig();
        config.getMetricsConfig().setEnabled(false);
        config.getNetworkConfig().setAddresses(List.copyOf(nodes.values())).getAutoDetectionConfig().setEnabled(false);
        map = HazelcastClient.newHazelcastClient(config).getMap("locks");
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        if (op.f().equals("release")) {
            if (!unlock(op.key())) throw new Schism.Fail("not-held");
            return null;
        }
        boolean renews = op.f().equals("renew");
        if (!renews && mayHold) unlock(op.key()); // an earlier grant came too late, and the lock is reentrant
        long ttlMs = (Long) ((Map<?, ?>) op.value()).get("ttl_ms"), sentNs = System.nanoTime();
        if (!map.tryLock(op.key(), 0, MILLISECONDS, ttlMs, MILLISECONDS)) throw new Schism.Fail(renews ? "not-held" : "held");
        if (renews) {
            boolean inTime = System.nanoTime() < leaseEndNs; // otherwise this may have been a new grant
            if (!unlock(op.key()) || !inTime) throw new Schism.Fail("not-held");
        }
        leaseEndNs = sentNs + MILLISECONDS.toNanos(ttlMs);
        mayHold = true;
        return null;
    }

    private boolean unlock(String key) {
        mayHold = false;
        try {
            map.unlock(key);
            return true;
        } catch (IllegalMonitorStateException notOwner) {
            return false;
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new);
    }
}
