import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.hazelcast.config.Config;
import com.hazelcast.core.Hazelcast;

/**
 * Shows without schism that a leased IMap lock can expire early after it was locked again. With
 * `--control` it is locked once. Exits with 1 if a lease ended early.
 *
 * <pre>java -cp "$(schism install hazelcast-map)/jars/*" tools/track-record/EarlyExpiry.java</pre>
 */
final class EarlyExpiry {
    private static final long LEASE_MS = 2000;
    private static final int TRIES = 10;

    public static void main(String[] args) throws Exception {
        var config = new Config().setProperty("hazelcast.phone.home.enabled", "false")
            .setProperty("hazelcast.socket.bind.any", "false").setProperty("hazelcast.local.localAddress", "127.0.0.1")
            .setProperty("hazelcast.logging.type", "none");
        config.getNetworkConfig().getJoin().getAutoDetectionConfig().setEnabled(false);
        var map = Hazelcast.newHazelcastInstance(config).getMap("locks");
        int early = 0;
        for (int key = 0; key < TRIES; key++) {
            if (args.length == 0) map.lock(key, LEASE_MS, MILLISECONDS);
            Thread.sleep(650);
            long sentNs = System.nanoTime();
            map.lock(key, LEASE_MS, MILLISECONDS);
            while (map.isLocked(key)) Thread.sleep(10);
            long heldMs = (System.nanoTime() - sentNs) / 1_000_000;
            System.out.println("free after " + heldMs + " of " + LEASE_MS + " ms");
            if (heldMs < LEASE_MS - 100) early++;
        }
        System.out.println(early + " of " + TRIES + " leases ended early");
        System.exit(early > 0 ? 1 : 0);
    }
}
