import io.fabric8.kubernetes.client.Config;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderCallbacks;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderElectionConfigBuilder;
import io.fabric8.kubernetes.client.extended.leaderelection.LeaderElectorBuilder;
import io.fabric8.kubernetes.client.extended.leaderelection.resourcelock.LeaseLock;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** The signal of a loss is `onStopLeading`. The library has no fencing token. */
final class Client implements Schism.Client {
    private static final Executor THREADS = Executors.newCachedThreadPool();
    /** The candidates of a process share it, because it is slow to create. */
    private static KubernetesClient api;

    private final long ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).longValue();
    private final Duration lease = Duration.ofSeconds((ttlMs + 999) / 1000);
    private final Duration renewDeadline = lease.multipliedBy(2).dividedBy(3);
    private Candidacy term;

    /** One run of an elector, which cannot be started again. */
    private final class Candidacy {
        final CountDownLatch elected = new CountDownLatch(1), stopped = new CountDownLatch(1);
        /** Opens when an attempt has ended with a known leader. The elector has no call that tries once. */
        final CountDownLatch answered = new CountDownLatch(1);
        final Future<?> run;
        private volatile boolean knowsLeader;

        Candidacy(Schism.Op op) {
            Runnable onStop = () -> {
                op.lost();
                stopped.countDown();
            };
            // A released Lease keeps its holder for a second, so one that kept its identity would always win again.
            var identity = UUID.randomUUID().toString();
            var config = new LeaderElectionConfigBuilder().withName(op.key())
                .withLock(new LeaseLock("default", op.key().toLowerCase(Locale.ROOT), identity))
                .withLeaseDuration(lease).withRenewDeadline(renewDeadline).withRetryPeriod(lease.dividedBy(10))
                .withLeaderCallbacks(new LeaderCallbacks(elected::countDown, onStop, leader -> knowsLeader = true))
                .withReleaseOnCancel(true).build();
            Executor attempts = attempt -> THREADS.execute(() -> {
                attempt.run();
                if (knowsLeader) answered.countDown();
            });
            run = new LeaderElectorBuilder(api, attempts).withConfig(config).build().start();
        }
    }

    Client(Map<String, String> nodes) {
        synchronized (Client.class) {
            if (api != null) return;
            var config = Config.empty();
            config.setMasterUrl("https://" + nodes.get("n1") + "/");
            config.setOauthToken(System.getenv("TOKEN"));
            config.setTrustCerts(true); // the API server signs its own certificate
            // The default of 10 s equals the deadline in the library's examples.
            config.setRequestTimeout((int) renewDeadline.toMillis());
            api = new KubernetesClientBuilder().withConfig(config).build();
        }
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        boolean wasLeading = resign(op); // an acquire also ends a term that the harness never released
        if (op.f().equals("acquire")) term = campaign(op);
        else if (!wasLeading) throw new Schism.Fail("not-held");
        return null;
    }

    private Candidacy campaign(Schism.Op op) throws Exception {
        var candidacy = new Candidacy(op);
        boolean answered = candidacy.elected.await(op.waitLimit().toMillis(), TimeUnit.MILLISECONDS)
            || op.await(candidacy.answered::await);
        if (candidacy.elected.getCount() == 0) return candidacy;
        candidacy.run.cancel(true);
        throw answered ? new Schism.Fail("held") : new TimeoutException();
    }

    /** The elector only logs a failed release, and the Lease then expires. */
    private boolean resign(Schism.Op op) throws Exception {
        if (term == null) return false;
        boolean wasLeading = term.stopped.getCount() > 0;
        term.run.cancel(true);
        if (!op.await(term.stopped::await)) throw new TimeoutException();
        term = null;
        return wasLeading;
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "release"), Client::new, Schism.Option.ACQUIRE_WAITS, Schism.Option.SIGNALS_LOSS);
    }
}
