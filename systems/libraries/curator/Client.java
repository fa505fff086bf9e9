import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.data.Stat;

/** The fencing token is the transaction id that created the lock's node. */
final class Client implements Schism.Client {
    private final class Mutex extends InterProcessMutex {
        Mutex(String path) { super(curator, path); }

        Stat node() throws Exception { return curator.checkExists().forPath(getLockPath()); }
    }

    private final CuratorFramework curator;
    private Mutex mutex;

    Client(Map<String, String> nodes) {
        int ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).intValue();
        curator = CuratorFrameworkFactory.newClient(nodes.get("n1"), ttlMs, ttlMs, new RetryNTimes(0, 0));
        curator.start();
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        boolean owned = mutex != null && mutex.isOwnedByCurrentThread();
        if (op.f().equals("acquire")) {
            if (owned) mutex.release(); // it was lost, or an earlier operation ended without a result
            mutex = new Mutex("/" + op.key());
            if (!mutex.acquire(0, TimeUnit.SECONDS)) throw new Schism.Fail("held");
            return Map.of("token", mutex.node().getCzxid());
        }
        if (!owned) throw new Schism.Fail("not-held");
        try {
            if (mutex.node() == null) throw new Schism.Fail("not-held"); // `release` ignores a missing node
        } finally {
            if (op.f().equals("release")) mutex.release();
        }
        return null;
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.RENEWS_IN_BACKGROUND);
    }
}
