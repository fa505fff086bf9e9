import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.curator.RetryPolicy;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.data.Stat;

/**
 * In a conversation, the client retries, and takes a suspended or lost connection as the loss of its lock. In other
 * workloads it asks the server for the lock's node, and the transaction id that created it is the fencing token.
 */
final class Client implements Schism.Client {
    private final class Mutex extends InterProcessMutex {
        Mutex(String path) { super(curator, path); }

        Stat node() throws Exception { return curator.checkExists().forPath(getLockPath()); }
    }

    private static boolean inConversation;
    private final CuratorFramework curator;
    private Mutex mutex;
    private volatile Schism.Op grant;
    private volatile boolean disconnected;

    Client(Map<String, String> nodes) {
        int ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).intValue();
        RetryPolicy retries = inConversation ? new ExponentialBackoffRetry(ttlMs / 20, 3) : new RetryNTimes(0, 0);
        curator = CuratorFrameworkFactory.newClient(nodes.get("n1"), ttlMs, ttlMs, retries);
        curator.getConnectionStateListenable().addListener((client, state) -> {
            disconnected = !state.isConnected();
            if (disconnected && grant != null) grant.lost();
        });
        curator.start();
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        boolean owned = mutex != null && mutex.isOwnedByCurrentThread();
        if (op.f().equals("acquire")) {
            if (owned) mutex.release(); // the harness never released that grant
            mutex = new Mutex("/" + op.key());
            if (!mutex.acquire(op.waitLimit().toMillis(), TimeUnit.MILLISECONDS)) throw new Schism.Fail("held");
            if (!inConversation) return Map.of("token", mutex.node().getCzxid());
            grant = op; // a connection that was restored during the wait is no loss
            if (disconnected) op.lost();
            return null;
        }
        if (!owned) throw new Schism.Fail("not-held");
        try {
            if (!inConversation && mutex.node() == null) throw new Schism.Fail("not-held"); // `release` ignores a missing node
        } finally {
            if (op.f().equals("release")) mutex.release();
        }
        return null;
    }

    /** Reads ahead in the handshake, because the client's declarations depend on it. */
    private static Object peekWorkload() throws IOException {
        System.in.mark(Integer.MAX_VALUE);
        var hello = (Map<?, ?>) Schism.read(new BufferedReader(new InputStreamReader(System.in)).readLine());
        System.in.reset();
        System.in.mark(0);
        return hello.get("workload");
    }

    public static void main(String[] args) throws Exception {
        inConversation = "conversation".equals(peekWorkload());
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.ACQUIRE_WAITS,
            inConversation ? Schism.Option.SIGNALS_LOSS : Schism.Option.RENEWS_IN_BACKGROUND);
    }
}
