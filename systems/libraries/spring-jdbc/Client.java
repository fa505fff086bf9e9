import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.jdbc.lock.DefaultLockRepository;
import org.springframework.integration.jdbc.lock.JdbcLockRegistry;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;

/** The lease is the registry's `expireAfter`, by the clients' clocks. The registry has no fencing token. */
final class Client implements Schism.Client {
    private final JdbcLockRegistry registry;
    private Lock held;

    Client(Map<String, String> nodes) {
        long ttlMs = ((Number) ((Map<?, ?>) Schism.hello.get("params")).get("ttl_ms")).longValue();
        var database = new HikariDataSource();
        database.setJdbcUrl("jdbc:postgresql://" + nodes.get("n1") + "/postgres?user=postgres&sslmode=disable&socketTimeout=2");
        database.setMaximumPoolSize(1);
        database.setConnectionTimeout(2000);
        var repository = new DefaultLockRepository(database);
        repository.setTransactionManager(new DataSourceTransactionManager(database));
        repository.setInsertQuery(repository.getInsertQuery() + " ON CONFLICT DO NOTHING");
        repository.afterPropertiesSet();
        repository.afterSingletonsInstantiated();
        registry = new JdbcLockRegistry(repository, Duration.ofMillis(ttlMs));
    }

    @Override
    public Object invoke(Schism.Op op) throws Exception {
        if (op.f().equals("acquire")) {
            if (held != null) unlock(); // the harness never released that grant, and the lock is reentrant
            Lock lock = registry.obtain(op.key());
            if (!lock.tryLock(op.waitLimit().toMillis(), TimeUnit.MILLISECONDS)) throw new Schism.Fail("held");
            held = lock;
        } else if (held == null || !(op.f().equals("renew") ? renew(op.key()) : unlock())) {
            throw new Schism.Fail("not-held");
        }
        return null;
    }

    private boolean renew(String key) {
        try {
            registry.renewLock(key);
            return true;
        } catch (IllegalStateException expired) {
            return false;
        }
    }

    private boolean unlock() {
        try {
            held.unlock();
            return true;
        } catch (ConcurrentModificationException expired) {
            return false;
        } finally {
            held = null; // after any exception, the registry refuses another unlock
        }
    }

    public static void main(String[] args) throws Exception {
        Schism.serve(List.of("acquire", "renew", "release"), Client::new, Schism.Option.ACQUIRE_WAITS);
    }
}
