import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryForever;

/** A candidate leads while its latch says so, and closes the latch to resign. The latch has no fencing token. */
final class Client implements Schism.Client, LeaderLatchListener {
    private final CuratorFramework curator;
    private LeaderLatch latch;
    private boolean isFirst = true;
    private volatile Schism.Op grant;

    Client(Map<String, String> nodes) {
        int ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).intValue();
        curator = CuratorFrameworkFactory.newClient(nodes.get("n1"), ttlMs, ttlMs, new RetryForever(200));
        curator.start();
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        if (op.f().equals("acquire")) {
            long waitMs = isFirst ? 1000 : 100; // the first request also has to connect
            isFirst = false;
            if (latch == null) {
                latch = new LeaderLatch(curator, "/" + op.key());
                latch.addListener(this);
                latch.start();
            }
            if (!latch.await(waitMs, TimeUnit.MILLISECONDS)) throw new Schism.Fail("held");
            grant = op;
            return null;
        }
        if (op.f().equals("renew")) {
            curator.getZookeeperClient().getZooKeeper().exists("/", false); // any request extends the session
            if (latch != null && latch.hasLeadership()) return null;
            op.tell("lost", null);
            throw new Schism.Fail("unavailable: the latch stepped down"); // `not-held` would say that the session ended
        }
        boolean leads = latch != null && latch.hasLeadership();
        if (latch != null) {
            grant = null;
            latch.close();
            latch = null;
        }
        if (!leads) throw new Schism.Fail("not-held");
        curator.getZookeeperClient().getZooKeeper().exists("/", false); // `close` deletes the node in the background
        return null;
    }

    @Override
    public void isLeader() {}

    /** A latch steps down as soon as it is disconnected, before its session ends. */
    @Override
    public void notLeader() {
        Schism.Op lost = grant;
        if (lost != null) lost.tell("lost", null);
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.RENEWS_IN_BACKGROUND);
    }
}
