import java.util.Collections;
import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/** The bug: it leads until its session is known to have expired. With --fixed, each sweep checks its node. */
public class Latch {
    static void serve(ZooKeeper zooKeeper, boolean isFixed) throws KeeperException, InterruptedException {
        String own = zooKeeper.create("/latch-", null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL_SEQUENTIAL);
        while (!own.equals("/" + Collections.min(zooKeeper.getChildren("/", false)))) {
            Thread.sleep(200);
        }
        System.out.println("isLeader");
        while (zooKeeper.getState().isAlive()) {
            try {
                if (isFixed) {
                    zooKeeper.multi(List.of(Op.check(own, -1)));
                }
                System.out.println("swept the queue");
            } catch (KeeperException.ConnectionLossException lost) {
                System.out.println("suspended");
            }
            Thread.sleep(200);
        }
    }

    public static void main(String[] arguments) throws Exception {
        while (true) {
            ZooKeeper zooKeeper = new ZooKeeper(System.getenv("ZOOKEEPER_HOSTS"), 5000, event -> {});
            try {
                serve(zooKeeper, List.of(arguments).contains("--fixed"));
            } catch (KeeperException error) {
                System.out.println(error.getMessage());
            }
            zooKeeper.close();
        }
    }
}
