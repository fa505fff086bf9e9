import java.nio.charset.StandardCharsets;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.curator.utils.CloseableUtils;

/** Sets a price in ZooKeeper, while this copy holds Curator's LeaderLatch. */
public final class WithCurator {
    private static final boolean IS_FIXED = "1".equals(System.getenv("FIXED"));
    private static final String PRICE = "/prices/7";

    private static void setPrice(CuratorFramework client, LeaderLatch latch) throws Exception {
        byte[] amount = Integer.toString(ThreadLocalRandom.current().nextInt(100, 1000)).getBytes(StandardCharsets.UTF_8);
        if (IS_FIXED) {
            // ZooKeeper accepts the write only while the node with which this copy became the leader exists.
            client.transaction().forOperations(
                    client.transactionOp().check().forPath(latch.getLastPathIsLeader()),
                    client.transactionOp().setData().forPath(PRICE, amount));
        } else {
            client.setData().forPath(PRICE, amount);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var client = CuratorFrameworkFactory.newClient(System.getenv("ZOOKEEPER_HOSTS"), new ExponentialBackoffRetry(1000, 3));
        client.start();
        client.createContainers(PRICE);
        var latch = new LeaderLatch(client, "/leader");
        latch.start();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> CloseableUtils.closeQuietly(client)));
        while (true) {
            latch.await();
            IO.println("became leader");
            while (latch.hasLeadership()) {
                try {
                    setPrice(client, latch);
                } catch (Exception error) {
                    System.err.println(error);
                }
                Thread.sleep(1000);
            }
        }
    }
}
